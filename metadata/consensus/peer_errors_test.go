package consensus

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestNotAppendedRoundTrip(t *testing.T) {
	released := status.Error(codes.FailedPrecondition, "no metadata leader that has room on its disk")
	for _, c := range []struct{ sent, want error }{
		{encodeNotAppended(ErrNoRoom), ErrNoRoom},
		{released, ErrNoRoom},
		{encodeNotAppended(errNotHere), errNotHere},
		{encodeNotAppended(ErrLost), errNotHere},
	} {
		if got := decodeNotAppended(c.sent); !errors.Is(got, c.want) {
			t.Errorf("%v is decoded as %v, want %v", c.sent, got, c.want)
		}
	}
}

func TestSnapshotTermRefusalRoundTrip(t *testing.T) {
	for text, want := range map[string]bool{
		"this node has a snapshot of a later term": true, // Released nodes send this text.
		"connection refused":                       false,
	} {
		if got := isSnapshotTermRefusal(errors.New(text)); got != want {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
	if !isSnapshotTermRefusal(errors.New(errSnapshotTerm.Error())) {
		t.Error("this program's own refusal is not recognised")
	}
}
