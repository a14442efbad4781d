package info

import (
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
)

// Memory holds the figures of the Memory section. Sizes are in bytes.
type Memory struct {
	Stored int64  // The size of the data of the caller's namespace.
	Limit  int64  // The namespace's hard limit on bytes, or 0.
	Policy string // The name of its eviction policy.
	Budget int    // The node's memory budget.

	// These are sums over the namespaces that the caller may see.
	BudgetUsed, ScriptBytes, LibraryBytes int

	// These are numbers in the caller's namespace, even for an admin.
	Scripts, Functions, Libraries int
	FunctionsKnown                bool // If it is false, the numbers of functions and libraries are left out.
}

// Memory writes the Memory section. An admin sees the memory of the process, and a tenant sees the size of its
// stored data.
func (w *Writer) Memory(m Memory) {
	used := m.Stored
	resident, peak := used, used
	if w.Admin {
		used = memoryUsed()
		resident, peak = residentMemory(used)
	}
	w.WriteField("used_memory", used)
	w.WriteField("used_memory_human", humanBytes(used))
	w.WriteField("used_memory_rss", resident)
	w.WriteField("used_memory_rss_human", humanBytes(resident))
	w.WriteField("used_memory_peak", peak)
	w.WriteField("used_memory_peak_human", humanBytes(peak))
	w.WriteField("used_memory_peak_perc", fmt.Sprintf("%.2f%%", 100*float64(used)/float64(max(1, peak))))
	limit := m.Limit
	if w.Admin { // Tools divide used_memory by maxmemory, and a namespace's limit doesn't apply to the process.
		limit = 0
	}
	total := limit
	if total == 0 { // The size of the machine is constant, so it reveals nothing about other tenants.
		total = max(systemMemory(), used)
	}
	w.WriteField("total_system_memory", total)
	w.WriteField("total_system_memory_human", humanBytes(total))
	if w.Admin {
		w.WriteField("memory_budget", m.Budget)
	}
	w.WriteField("memory_budget_used", m.BudgetUsed)
	w.writeScriptMemory(m)
	w.WriteField("maxmemory", limit)
	w.WriteField("maxmemory_human", humanBytes(limit))
	w.WriteField("maxmemory_policy", m.Policy)
	w.WriteField("mem_fragmentation_ratio", strconv.FormatFloat(float64(max(1, resident))/float64(max(1, used)), 'f', 2, 64))
	w.WriteField("mem_fragmentation_bytes", resident-used)
	w.WriteField("mem_allocator", "go")
}

// writeScriptMemory writes the memory of compiled scripts and functions. Interpreters retain nothing else between calls, so
// Redis' fields for interpreter memory and for script texts have the same value here.
func (w *Writer) writeScriptMemory(m Memory) {
	scripts, libraries := m.ScriptBytes, m.LibraryBytes
	w.WriteField("used_memory_lua", scripts)
	w.WriteField("used_memory_vm_eval", scripts)
	w.WriteField("used_memory_lua_human", humanBytes(int64(scripts)))
	w.WriteField("used_memory_scripts_eval", scripts)
	w.WriteField("number_of_cached_scripts", m.Scripts)
	if m.FunctionsKnown {
		w.WriteField("number_of_functions", m.Functions)
		w.WriteField("number_of_libraries", m.Libraries)
	}
	w.WriteField("used_memory_vm_functions", libraries)
	w.WriteField("used_memory_vm_total", scripts+libraries)
	w.WriteField("used_memory_vm_total_human", humanBytes(int64(scripts+libraries)))
	w.WriteField("used_memory_functions", libraries)
	w.WriteField("used_memory_scripts", scripts+libraries)
	w.WriteField("used_memory_scripts_human", humanBytes(int64(scripts+libraries)))
}

// humanBytes formats a size as Redis does, for example 1.50K or 2.00M.
func humanBytes(n int64) string {
	if n < 1024 {
		return strconv.FormatInt(n, 10) + "B"
	}
	f, units := float64(n), "KMGTP"
	for i := range len(units) {
		if f /= 1024; f < 1024 || i == len(units)-1 {
			return strconv.FormatFloat(f, 'f', 2, 64) + units[i:i+1]
		}
	}
	return ""
}

// MemoryStats writes the reply to MEMORY STATS, with those of Redis' fields that apply to Atoll. sum is the data that
// the caller may see. An admin also sees the memory of the process.
func MemoryStats(out *family.Reply, sum store.Counters, admin bool) {
	total := sum.Bytes
	if admin {
		total = memoryUsed()
	}
	figures := []struct {
		name string
		n    int64
	}{
		{"peak.allocated", total}, {"total.allocated", total}, {"startup.allocated", 0}, {"replication.backlog", 0},
		{"clients.slaves", 0}, {"clients.normal", 0}, {"cluster.links", 0}, {"aof.buffer", 0}, {"lua.caches", 0},
		{"functions.caches", 0}, {"overhead.total", max(0, total-sum.Bytes)}, {"keys.count", sum.Keys},
		{"keys.bytes-per-key", sum.Bytes / max(1, sum.Keys)}, {"dataset.bytes", sum.Bytes},
	}
	out.Map(len(figures))
	for _, f := range figures {
		out.BulkString(f.name)
		out.Int(f.n)
	}
}
