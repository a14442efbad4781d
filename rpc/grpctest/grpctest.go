// Package grpctest serves a test's fake gRPC services on the loopback interface.
package grpctest

import (
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
)

// Serve serves an implementation of a service until the test ends, and returns its address.
func Serve(tb testing.TB, service *grpc.ServiceDesc, implementation any) (addr string) {
	tb.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	server := grpc.NewServer()
	server.RegisterService(service, implementation)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // It fails if Stop comes first.
	tb.Cleanup(func() {
		server.Stop()
		serving.Wait()
	})
	return listener.Addr().String()
}
