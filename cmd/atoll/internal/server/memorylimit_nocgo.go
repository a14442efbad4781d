//go:build !cgo

package server

// pebbleInC says that Pebble has its block cache from C's allocator.
const pebbleInC = false
