//go:build !cgo

package main

// pebbleInC says that Pebble has its block cache from C's allocator.
const pebbleInC = false
