package rpc

import (
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// SizeBuffers gives gRPC a buffer pool with a size class for each power of two. The process must call it once, before
// it uses gRPC.
//
// gRPC's default pool has no size between 32 KiB and 1 MiB, and zeroes a whole buffer for each message. The log entries
// of pipelined writes are a little larger than 32 KiB, so a primary would zero twenty times the bytes that it sends.
func SizeBuffers() {
	var sizes []int
	for size := 256; size <= 1<<20; size *= 2 {
		sizes = append(sizes, size)
	}
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(sizes...))
}
