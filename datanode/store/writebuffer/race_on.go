//go:build race

package writebuffer

// clearsChunks: see Memory.
const clearsChunks = true
