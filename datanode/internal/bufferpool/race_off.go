//go:build !race

package bufferpool

const clearsBuffers = false
