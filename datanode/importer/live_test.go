package importer

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
)

// A database number that a namespace doesn't have is a permanent error. Otherwise the copy would restart and fail there forever.
func TestEndsWithoutPlace(t *testing.T) {
	source := NewConn(compare.RedisDial(t, "--databases", "20", "--repl-diskless-sync-delay", "0")())
	defer func() { _ = source.Close() }()
	for _, line := range [][]string{{"SELECT", "17"}, {"SET", "k", "v"}} {
		if _, err := source.Do(t.Context(), line...); err != nil {
			t.Fatal(err)
		}
	}
	n := &node{tb: t, bench: commandtest.New(t)}
	l := &Live{
		Source: Address{Network: "unix", Host: source.RemoteAddr().String()}, Routes: Routes{Targets: []*Target{n.target("live")}},
		SpoolDir: t.TempDir(), SpoolMax: 1 << 30, ValueMax: 1 << 20, Log: slog.New(slog.DiscardHandler),
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := l.Run(ctx); !errors.Is(err, errDatabase) {
		t.Errorf("the import ends with %v", err)
	}
}

// A failure to spool the replication stream to disk is a permanent error.
func TestEndsWithoutRoom(t *testing.T) {
	s := newSpool(filepath.Join(t.TempDir(), "gone"), 1<<40)
	s.held = spoolMemory
	if _, err := s.Write([]byte("x")); err == nil || !Permanent(err) {
		t.Errorf("after %v the copy begins again", err)
	}
}

// A source that answers PSYNC with a line of spaces causes an error, not a panic.
func TestAnswersNothing(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	go func() {
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer func() { _ = c.Close() }()
		for in, answer := NewConn(c), "+OK\r\n"; ; {
			v, err := in.ReadReply()
			if err != nil {
				return
			}
			if name, _ := v.([]any)[0].([]byte); string(name) == "PSYNC" {
				answer = "  \r\n"
			}
			if _, err := io.WriteString(c, answer); err != nil {
				return
			}
		}
	}()
	s := newSpool(t.TempDir(), 1<<20)
	if r, err := follow(t.Context(), &Address{Network: "tcp", Host: l.Addr().String()}, streamPosition{}, s); err == nil {
		r.close()
		t.Error("it is taken for an answer")
	}
}
