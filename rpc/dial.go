package rpc

import "google.golang.org/grpc"

// Dial returns a client of the cluster address of another node, host:port. It connects when it is used, and again by
// itself. It never takes the proxy that the environment names: that is for the outside, and would be a stranger
// between the nodes, which has to be there for them to find each other. The text of its errors is PlainText's.
func Dial(addr string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+addr, append([]grpc.DialOption{
		grpc.WithNoProxy(), grpc.WithChainUnaryInterceptor(plainUnary), grpc.WithChainStreamInterceptor(plainStreams),
	}, options...)...)
}
