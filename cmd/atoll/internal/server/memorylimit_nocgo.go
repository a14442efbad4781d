//go:build !cgo

package server

// pebbleInC reports whether Pebble allocates its block cache with C's malloc.
const pebbleInC = false
