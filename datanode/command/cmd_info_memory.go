package command

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"runtime"
	"runtime/metrics"
	"strconv"
	"syscall"

	"github.com/atolldb/atoll/datanode/datatype"
)

// infoMemory writes the Memory section. An admin sees the memory of the process, and a tenant sees the size of its
// stored data.
func infoMemory(w *infoWriter) {
	used := w.counters().Bytes
	resident, peak := used, used
	if w.admin {
		used = int64(memoryUsed())
		resident, peak = residentMemory(used)
	}
	w.line("used_memory", used)
	w.line("used_memory_human", humanBytes(used))
	w.line("used_memory_rss", resident)
	w.line("used_memory_rss_human", humanBytes(resident))
	w.line("used_memory_peak", peak)
	w.line("used_memory_peak_human", humanBytes(peak))
	w.line("used_memory_peak_perc", fmt.Sprintf("%.2f%%", 100*float64(used)/float64(max(1, peak))))
	limit, policy := w.Session.maxmemory()
	if w.admin { // Tools divide used_memory by maxmemory, and a namespace's limit doesn't apply to the process.
		limit = 0
	}
	total := limit
	if total == 0 { // The size of the machine is constant, so it reveals nothing about other tenants.
		total = max(systemMemory(), used)
	}
	w.line("total_system_memory", total)
	w.line("total_system_memory_human", humanBytes(total))
	if w.admin {
		w.line("memory_budget", w.ex.budget.Limit())
	}
	w.line("memory_budget_used", w.sum(func(st *namespaceState) int { return st.memory.Used() }))
	infoScripts(w)
	w.line("maxmemory", limit)
	w.line("maxmemory_human", humanBytes(limit))
	w.line("maxmemory_policy", policy)
	w.line("mem_fragmentation_ratio", strconv.FormatFloat(float64(max(1, resident))/float64(max(1, used)), 'f', 2, 64))
	w.line("mem_fragmentation_bytes", resident-used)
	w.line("mem_allocator", "go")
}

// maxmemory returns the settings of the session's namespace that stand for Redis' maxmemory and maxmemory-policy: the
// hard limit on bytes, or 0 without one, and the name of the eviction policy.
func (s *Session) maxmemory() (bytes int64, policy string) {
	ns := s.auth.view.Namespace(s.auth.grant.NamespaceID)
	if ns.Limits != nil {
		bytes = int64(min(ns.Limits.Bytes.Hard, math.MaxInt64))
	}
	return bytes, ns.Eviction.Name()
}

// infoScripts writes the memory of compiled scripts and functions. Interpreters retain nothing else between calls, so
// Redis' fields for interpreter memory and for script texts have the same value here. The counts of scripts, functions
// and libraries are those of the session's namespace, even for an admin.
func infoScripts(w *infoWriter) {
	scripts, _ := w.Session.ns.state.scripts.Size()
	sent := w.sum(func(st *namespaceState) int { _, bytes := st.scripts.Size(); return bytes })
	libraries := w.sum(func(st *namespaceState) int { _, bytes := st.libraries.Size(); return bytes })
	w.line("used_memory_lua", sent)
	w.line("used_memory_vm_eval", sent)
	w.line("used_memory_lua_human", humanBytes(int64(sent)))
	w.line("used_memory_scripts_eval", sent)
	w.line("number_of_cached_scripts", scripts)
	if set := w.functions(); set != nil {
		w.line("number_of_functions", set.FunctionCount())
		w.line("number_of_libraries", set.LibraryCount())
	}
	w.line("used_memory_vm_functions", libraries)
	w.line("used_memory_vm_total", sent+libraries)
	w.line("used_memory_vm_total_human", humanBytes(int64(sent+libraries)))
	w.line("used_memory_functions", libraries)
	w.line("used_memory_scripts", sent+libraries)
	w.line("used_memory_scripts_human", humanBytes(int64(sent+libraries)))
}

// residentMemory returns the current and the peak resident size of the process, in bytes. If the operating system
// doesn't report them, both results equal the argument used.
func residentMemory(used int64) (now, peak int64) {
	now = used
	if b, err := os.ReadFile("/proc/self/statm"); err == nil {
		if words := bytes.Fields(b); len(words) > 1 {
			if pages, ok := datatype.ParseInt(words[1]); ok {
				now = pages * int64(os.Getpagesize())
			}
		}
	}
	peak = max(now, used)
	var u syscall.Rusage
	if runtime.GOOS == "linux" && syscall.Getrusage(syscall.RUSAGE_SELF, &u) == nil {
		peak = max(peak, u.Maxrss<<10)
	}
	return now, peak
}

// systemMemory returns the machine's total memory in bytes, or 0 if it is unknown.
func systemMemory() int64 {
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0
	}
	words := bytes.Fields(b) // The first line is "MemTotal: n kB".
	if len(words) < 2 || string(words[0]) != "MemTotal:" {
		return 0
	}
	n, _ := datatype.ParseInt(words[1])
	return n << 10
}

// memoryUsed returns the bytes that the Go runtime has mapped and not released to the operating system.
func memoryUsed() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	if s[0].Value.Kind() != metrics.KindUint64 || s[1].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return s[0].Value.Uint64() - s[1].Value.Uint64()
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
