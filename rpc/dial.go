package rpc

import "google.golang.org/grpc"

// Dial returns a gRPC client for another node's cluster address (host:port). The client connects on first use and
// reconnects automatically. It ignores proxy settings in the environment: they are meant for external traffic, and the
// nodes must not depend on a proxy to reach each other. The messages of its errors are simplified by PlainText.
func Dial(addr string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, append([]grpc.DialOption{
		grpc.WithNoProxy(), grpc.WithChainUnaryInterceptor(plainUnary), grpc.WithChainStreamInterceptor(plainStreams),
	}, options...)...)
}
