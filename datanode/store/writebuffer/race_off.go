//go:build !race

package writebuffer

// clearsChunks is false in normal builds, so Memory recycles chunks without zeroing them.
const clearsChunks = false
