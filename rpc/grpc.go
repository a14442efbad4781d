package rpc

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"

	"github.com/atolldb/atoll/internal/base/grpcerror"
)

// Dial returns a gRPC client for another node's cluster address (host:port). The client connects on first use and
// reconnects automatically. It ignores proxy settings in the environment: they are meant for external traffic, and the
// nodes must not depend on a proxy to reach each other. The messages of its errors are simplified by PlainText.
func Dial(addr string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, append([]grpc.DialOption{
		grpc.WithNoProxy(), grpc.WithChainUnaryInterceptor(grpcerror.PlainUnary), grpc.WithChainStreamInterceptor(grpcerror.PlainStreams),
	}, options...)...)
}

// PlainText removes gRPC's wording from the text of an error, and leaves the cause.
func PlainText(text string) string { return grpcerror.PlainText(text) }

// MessageBytesMax limits a gRPC message to or from a data node. It fits the largest forwarded command (1 GiB) plus
// overhead. Metadata nodes keep gRPC's default of 4 MiB.
const MessageBytesMax = 1<<30 + 64<<20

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
