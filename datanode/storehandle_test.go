package datanode

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

func TestAcquire(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	n := open(t, config(t, dir))
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory that holds the token key: %v, %v", info.Mode(), err)
	}
	if _, err := n.Acquire(0); !errors.Is(err, command.ErrLoading) {
		t.Errorf("acquire before a view: %v", err)
	}
	n.lead(t)
	l, err := n.Acquire(0)
	if err != nil || !l.Primary() || l.View().Revision() != 3 {
		t.Fatalf("%v, %v", l, err)
	}
	n.Facts() // while a store handle is held
	l.Release()
	if got := testing.AllocsPerRun(100, func() {
		l, err := n.Acquire(0)
		if err != nil {
			t.Fatal(err)
		}
		l.Release()
	}); got != 0 {
		t.Errorf("a store handle costs %v allocations", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.WaitApplied(ctx, n.member.Store().Applied().Index); err != nil {
		t.Error(err)
	}
}
