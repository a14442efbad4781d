package importer

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// If the import is stuck at a command that it can't apply, Replace restarts it from the beginning.
func TestReplaceGetsPastCommand(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port")
	s.do("MSET a 1 b 2")
	m := newMove(t, s.addr)
	m.to = map[int]Route{0: {}}
	m.interrupt(1)
	s.do("MOVE a 1")
	m.stops("--replace")
	m.replace = true
	m.finishes(1)
}

// A stored position doesn't cover databases that were excluded when it was written, so the copy restarts if the routes change.
func TestOtherRoutes(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port")
	s.do("SET a 1", "SELECT 1", "SET b 2")
	m := newMove(t, s.addr)
	m.to = map[int]Route{0: {}}
	m.interrupt(1)
	m.to = nil
	m.finishes(2)
}

// A position in a file counts imported commands and values, so it is valid only while the same commands are skipped.
func TestFileWithOtherSkip(t *testing.T) {
	log := respclient.AppendCommand(nil, "SET", "a", string(make([]byte, batchBytes))) // This fills a batch by itself.
	log = respclient.AppendCommand(respclient.AppendCommand(log, "INCR", "n"), "SET", "a", "b", "NOSUCH")
	path := filepath.Join(t.TempDir(), "appendonly.aof")
	if err := os.WriteFile(path, log, 0o600); err != nil {
		t.Fatal(err)
	}
	m := newMove(t, Address{})
	for _, skip := range []map[string]bool{nil, {"SET": true}} {
		l := m.live()
		f := &File{Path: path, Routes: l.Routes, Skip: skip, ValueMax: l.ValueMax, Log: l.Log}
		if err := f.Run(t.Context()); (err == nil) != skip["SET"] {
			t.Fatalf("without %v the import ends with %v", skip, err)
		}
	}
	if got := m.ask("GET n"); got != "$1\r\n1\r\n" {
		t.Errorf("n is %q", got)
	}
}

// The position of a release without search is valid unless the file has indexes, which that release counted differently.
func TestResumeFileOfReleaseWithoutSearch(t *testing.T) {
	for first, resumes := range map[string]bool{"SET a 1": true, "FT.SYNUPDATE i group word": false} {
		path := filepath.Join(t.TempDir(), "appendonly.aof")
		if err := os.WriteFile(path, []byte(logOf(first, "INCR n")), 0o600); err != nil {
			t.Fatal(err)
		}
		m, ctx := newMove(t, Address{}), t.Context()
		l := m.live()
		f, target := &File{Path: path, Routes: l.Routes, ValueMax: l.ValueMax, Log: l.Log}, l.Routes.Targets[0]
		in, err := f.openInput(ctx)
		if err != nil {
			t.Fatal(err)
		}
		in.close()
		f.Routes.assignConfigDigests(f.Skip)
		err = cmp.Or(target.Open(ctx), target.Begin(ctx, Hold, in.mark+" "+target.share+" modules"),
			target.Apply(ctx, false, newCommand(0, "SET", "earlier", "1")), target.Flush(ctx), f.Run(ctx))
		if kept, n := m.ask("EXISTS earlier") == ":1\r\n", m.ask("GET n"); err != nil || kept != resumes || n != "$1\r\n1\r\n" {
			t.Errorf("%s: the import ends with %v, has resumed: %v, and n is %q", first, err, kept, n)
		}
	}
}
