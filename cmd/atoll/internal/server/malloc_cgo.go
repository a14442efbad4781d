//go:build cgo && linux

package server

// This file limits glibc's malloc to one arena. With cgo, Pebble allocates its block cache with malloc. By default
// glibc gives threads separate arenas, and reuses a freed block only within its arena. Goroutines move between threads,
// so the arenas together would grow to several times the cache size. A single arena stays near the cache size, and
// waiting for its lock costs little compared with reading and decompressing a block.
//
// The limit must be set before the Go runtime starts its threads, hence the C constructor. MALLOC_ARENA_MAX overrides
// the limit.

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
