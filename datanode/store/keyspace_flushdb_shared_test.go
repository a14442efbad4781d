package store_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func inSharedFlush(t *testing.T, s *store.Store, shard uint64, flush *store.SharedFlush, f func(tx *store.Tx) error) {
	t.Helper()
	in := s.Enter()
	defer in.Leave()
	tx := new(store.Tx)
	s.Namespace(shard).Begin(tx, store.TxOptions{Exclusive: true, Patient: true, Flush: flush})
	defer tx.End()
	if err := errors.Join(f(tx), tx.Commit(store.Async)); err != nil {
		t.Fatal(err)
	}
}

func TestSharedFlushLeavesRecordInEmptyShard(t *testing.T) {
	s, _ := openGrace(t, vfs.NewMem())
	want := map[uint64][]string{tenant: {"a"}, tenant + 1: nil}
	exclusive(t, s, tenant, puts(0, "a"))
	flush := s.Namespace(tenant).NewSharedFlush(1, 8192)
	if other := s.Namespace(tenant+2).NewSharedFlush(2, 8192); other.Number == flush.Number {
		t.Error("two groups chose the same number")
	}
	for shard := range want {
		inSharedFlush(t, s, shard, flush, flushAll)
		exclusive(t, s, shard, puts(0, "later"))
	}
	undo := s.Namespace(tenant).NewSharedFlush(1, 8192)
	undo.Undoes = flush.Number
	for shard, keys := range want {
		list := s.Namespace(shard).UndoableFlushDBs()
		if len(list) != 1 || list[0].Flush != flush.Number || list[0].Slots != 8192 || len(list[0].Databases) != store.Databases {
			t.Fatalf("shard %d retains %+v", shard, list)
		}
		inSharedFlush(t, s, shard, undo, func(tx *store.Tx) error { return tx.AttachKeyspaces(list[0].Databases) })
		if got := namesIn(s, shard, 0); !slices.Equal(got, keys) {
			t.Errorf("shard %d has %v, want %v", shard, got, keys)
		}
		if list = s.Namespace(shard).UndoableFlushDBs(); len(list) != 1 || list[0].Flush <= flush.Number || list[0].Undoes != flush.Number {
			t.Errorf("after the undo, shard %d retains %+v", shard, list)
		}
	}
}

// A stage that waits for other shards outlives its grace period if it is flushed now and then.
func TestIdleStageIsRenewed(t *testing.T) {
	s, now := openGrace(t, vfs.NewMem())
	exclusive(t, s, tenant, puts(0, "a"))
	stage := s.NewRestoreStage(tenant+1, 0, 0)
	if _, err := s.EachRow(t.Context(), tenant, stage.Add); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		before := s.Applied().Index
		if err := errors.Join(stage.Flush(), stage.Flush()); err != nil || s.Applied().Index != before+1 {
			t.Fatalf("two flushes wrote %d entries, want 1: %v", s.Applied().Index-before, err)
		}
		now.Add((40 * time.Minute).Milliseconds())
	}
	exclusive(t, s, tenant+1, func(tx *store.Tx) error { return tx.AttachRestoreStage(stage) })
}
