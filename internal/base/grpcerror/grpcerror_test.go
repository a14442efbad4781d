package grpcerror

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestPlainText(t *testing.T) {
	for text, want := range map[string]string{
		"ask: rpc error: code = Unavailable desc = forward: rpc error: code = Aborted desc = no leader":        "ask: forward: no leader",
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connection refused"`:  "dial tcp 127.0.0.1:1: connection refused",
		`connection error: desc = "transport: authentication handshake failed: node \"n1\" is unknown"; retry`: `authentication handshake failed: node "n1" is unknown; retry`,
		"unknown method Lost for service atoll.v1.Replication":                                                 "the node doesn't support this request: it has another role, or runs an older release",
		`namespace "a" exists`: `namespace "a" exists`,
	} {
		if got := PlainText(text); got != want {
			t.Errorf("%s became %s", text, got)
		}
	}
}

func TestPlainErrorKeepsItsStatus(t *testing.T) {
	cause := status.Error(codes.NotFound, "no such backup")
	err := fmt.Errorf("ask: %w", plainError(cause))
	if err.Error() != "ask: no such backup" || status.Code(err) != codes.NotFound || !errors.Is(err, cause) {
		t.Errorf("%v has the code %v", err, status.Code(err))
	}
	if plainError(nil) != nil || plainError(io.EOF) != io.EOF { //nolint:errorlint // gRPC's callers compare the same way
		t.Error("nil or io.EOF was wrapped")
	}
}
