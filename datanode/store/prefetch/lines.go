//go:build amd64 || arm64

package prefetch

// lines prefetches the CPU cache line at the address from, and all following lines that start below the address to. An
// invalid address is harmless.
func lines(from, to uintptr)
