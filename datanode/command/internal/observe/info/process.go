package info

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
)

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

// ProcessUse returns the processor time that the process has used since its start, and its resident memory in bytes.
func ProcessUse() (processorTime time.Duration, resident uint64) {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) == nil {
		processorTime = time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	now, _ := residentMemory(0)
	return processorTime, uint64(now)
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
func memoryUsed() int64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	if s[0].Value.Kind() != metrics.KindUint64 || s[1].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}

// MallocStats returns the text of MEMORY MALLOC-STATS, which has the Go runtime's memory statistics.
func MallocStats() string {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return fmt.Sprintf("heap_alloc:%d\nheap_sys:%d\nheap_idle:%d\nheap_released:%d\nheap_objects:%d\nnext_gc:%d\nnum_gc:%d\n",
		m.HeapAlloc, m.HeapSys, m.HeapIdle, m.HeapReleased, m.HeapObjects, m.NextGC, m.NumGC)
}
