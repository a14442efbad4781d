package simulation

import (
	"runtime"
	"syscall"
)

// hugeHeapBytes covers the heap of nearly every simulation.
const hugeHeapBytes = 512 << 20

// useHugePages asks the kernel to back the heap with huge pages. A simulation is a short process with a large heap, and would
// otherwise spend much of its time in page faults. The advice stays on the addresses after the slice is freed, and the
// runtime allocates there next. Only the pages that are then used take memory.
func useHugePages() {
	_ = syscall.Madvise(make([]byte, hugeHeapBytes), syscall.MADV_HUGEPAGE) // Without huge pages the test is only slower.
	runtime.GC()
}
