//go:build amd64 || arm64

package prefetch

// lines prefetches the cache line at from, and each following line below to. An invalid address is harmless.
func lines(from, to uintptr)
