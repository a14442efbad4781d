package replog

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A follower that waits at the end of the log is woken by the append, and needs no polling.
func TestGrown(t *testing.T) {
	fs := vfs.NewMem()
	if err := fs.MkdirAll("log", 0o755); err != nil {
		t.Fatal(err)
	}
	l, err := Create(Options{FS: fs, Dir: "log", SegmentBytes: 1 << 20, RetainBytes: 1 << 20, RetainAge: time.Hour, Now: time.Now}, Start{})
	if err != nil {
		t.Fatal(err)
	}
	grown := l.Appended(0)
	select {
	case <-grown:
		t.Fatal("grown before an append")
	default:
	}
	if err := l.Append(AppendHeader(nil, &Entry{Kind: KindData, Epoch: 1, Index: 1})); err != nil {
		t.Fatal(err)
	}
	select {
	case <-grown:
	case <-time.After(time.Minute):
		t.Fatal("the append woke nobody")
	}
	select {
	case <-l.Appended(0):
	default:
		t.Error("entry 1 is there, and the channel is open")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}
