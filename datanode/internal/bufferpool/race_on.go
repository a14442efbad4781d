//go:build race

package bufferpool

// clearsBuffers makes Put zero its buffer in race builds, so that tests notice later uses of it.
const clearsBuffers = true
