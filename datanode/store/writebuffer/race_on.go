//go:build race

package writebuffer

// clearsChunks makes Memory zero recycled chunks in race builds, so that tests notice reads of a released buffer.
const clearsChunks = true
