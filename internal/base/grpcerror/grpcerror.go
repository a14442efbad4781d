// Package grpcerror removes gRPC's wording from the errors of calls between nodes.
package grpcerror

import (
	"context"
	"regexp"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// The wording that gRPC puts around the cause of an error.
var (
	statusPrefix    = regexp.MustCompile(`rpc error: code = \w+ desc = `)
	connectionError = regexp.MustCompile(`connection error: desc = "((?:[^"\\]|\\.)*)"`)
	transportPrefix = regexp.MustCompile(`(last connection error: )?transport: (Error while dialing:? )?`)
	unknownMethod   = regexp.MustCompile(`unknown (method \w+ for )?service atoll\.[\w.]+`)
)

// PlainText removes gRPC's wording from the text of an error, and leaves the cause. It works on text because errors
// reach an operator through other nodes, which may run an older release.
func PlainText(text string) string {
	text = statusPrefix.ReplaceAllString(text, "")
	text = connectionError.ReplaceAllStringFunc(text, func(match string) string {
		return strings.ReplaceAll(connectionError.FindStringSubmatch(match)[1], `\"`, `"`)
	})
	text = transportPrefix.ReplaceAllString(text, "")
	return unknownMethod.ReplaceAllString(text, "the node doesn't support this request: it has another role, or runs an older release")
}

// callError is a gRPC status error with a plain text. Its status is unchanged.
type callError struct {
	cause  error
	status *status.Status
}

func (e *callError) Error() string              { return PlainText(e.status.Message()) }
func (e *callError) Unwrap() error              { return e.cause }
func (e *callError) GRPCStatus() *status.Status { return e.status }

// plainError wraps a gRPC status error so that its text is only the cause. It returns other errors unchanged, because
// callers compare them with nil and io.EOF.
func plainError(err error) error {
	if e, ok := err.(interface{ GRPCStatus() *status.Status }); ok && e.GRPCStatus().Message() != "" {
		return &callError{cause: err, status: e.GRPCStatus()}
	}
	return err
}

// PlainUnary is an interceptor whose errors have a plain text, and their original status.
func PlainUnary(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	return plainError(invoke(ctx, method, request, reply, conn, options...))
}

// PlainStreams is like PlainUnary, for streams.
func PlainStreams(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, plainError(err)
	}
	return plainStream{stream}, nil
}

type plainStream struct{ grpc.ClientStream }

func (s plainStream) SendMsg(m any) error { return plainError(s.ClientStream.SendMsg(m)) }
func (s plainStream) RecvMsg(m any) error { return plainError(s.ClientStream.RecvMsg(m)) }
