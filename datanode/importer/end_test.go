package importer

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// End must fail on a new primary that lacks batches which the previous primary acknowledged.
func TestEndAfterLoss(t *testing.T) {
	t.Parallel()
	for name, begun := range map[string]bool{"the last batch": true, "everything": false} {
		t.Run(name, func(t *testing.T) {
			former, next := &node{tb: t, bench: commandtest.New(t)}, &node{tb: t, bench: commandtest.New(t)}
			if begun {
				next.bench.Do(t, next.bench.Session(t, commandtest.AWriteSecret), "IMPORT", "BEGIN", "s", "", "0", "HOLD")
			}
			ctx, target := t.Context(), former.target("s")
			defer target.Close()
			if err := errors.Join(target.Open(ctx), target.Begin(ctx, Hold, "0"), target.Load(ctx, &Value{Key: []byte("k"), Body: []byte("\x01v")}), target.Flush(ctx)); err != nil {
				t.Fatal(err)
			}
			target.Dial = next.dial
			_ = target.writers[0].conn.Close()
			if err := target.End(ctx); !errors.Is(err, ErrElsewhere) {
				t.Errorf("the import ends with %v", err)
			}
		})
	}
}

// The node executes a delayed BEGIN from an earlier connection between Open and Begin. Begin then succeeds in the Hold mode,
// and fails in the Beside mode.
func TestBeginBehindALateBegin(t *testing.T) {
	for mode, want := range map[Mode]error{Hold: nil, Beside: ErrElsewhere} {
		n := &node{tb: t, bench: commandtest.New(t)}
		earlier, target := n.bench.Session(t, commandtest.AWriteSecret), n.target("s")
		if err := target.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.bench.Do(t, earlier, "IMPORT", "BEGIN", "s", "", "0", "HOLD")
		if err := target.Begin(t.Context(), mode, "anew"); !errors.Is(err, want) {
			t.Errorf("mode %d begins with %v, want %v", mode, err, want)
		}
		target.Close()
	}
}

// Once an importer has opened the import, the node rejects the previous importer's commands, even if the new importer restarts
// at the same mark.
func TestLateBatchIsRefused(t *testing.T) {
	n := &node{tb: t, bench: commandtest.New(t)}
	ctx, earlier, first, second := t.Context(), n.bench.Session(t, commandtest.AWriteSecret), n.target("s"), n.target("s")
	defer first.Close()
	defer second.Close()
	if err := errors.Join(first.Open(ctx), first.Begin(ctx, Hold, "0"), second.Open(ctx)); err != nil {
		t.Fatal(err)
	}
	for _, mode := range []Mode{Beside, Hold} {
		for _, late := range [][]string{
			{"IMPORT", "APPLY", "s", first.writers[0].stored, "1", "STRICT", "0", "2", "INCR", "n"},
			{"IMPORT", "BEGIN", "s", first.writers[0].stored, "1", "HOLD"},
			{"IMPORT", "END", "s", first.writers[0].stored},
		} {
			if got := n.bench.Do(t, earlier, late...); !strings.HasPrefix(got, "-IMPORTPOS") {
				t.Fatalf("%q is answered with %q", late, got)
			}
		}
		if err := second.Begin(ctx, mode, "0"); err != nil {
			t.Fatal(err)
		}
	}
	if second.writers[0].stored == first.writers[0].stored {
		t.Errorf("both importers begin at %q", first.writers[0].stored)
	}
}
