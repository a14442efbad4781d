//go:build cgo && linux

package server

// With cgo, Pebble allocates its block cache with malloc. glibc gives threads separate arenas, and reuses a freed block only within its arena. Goroutines
// move between threads, so the arenas together grow to a multiple of the cache, which no limit accounts for. A single arena stays near the cache's size,
// and its lock is short beside the read and the decompression that go with each allocation.
//
// The limit must be set before the Go runtime starts its threads, hence the constructor. MALLOC_ARENA_MAX overrides it.

/*
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>

__attribute__((constructor)) static void atoll_limit_arenas(void) {
	if (getenv("MALLOC_ARENA_MAX") == NULL) {
		mallopt(M_ARENA_MAX, 1);
	}
}
#endif
*/
import "C"
