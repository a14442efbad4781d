package command_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// Each executed flush is counted once for the audit log, with the caller's token and address.
func TestFlushesAreCounted(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	s.Peer.Remote = "192.0.2.7:4000"
	exectest.Expect(t, b, s, "SET k v", "+OK", "FLUSHALL", "+OK", "FLUSHDB ASYNC", "+OK", "FLUSHALL nonsense", "-ERR", "SWAPDB 0 1", "+OK",
		"MULTI", "+OK", "FLUSHALL", "+QUEUED", "SET k v", "+QUEUED", "EXEC", "*2", "MULTI", "+OK", "FLUSHALL", "+QUEUED", "DISCARD", "+OK")
	reader := b.Session(t, commandtest.AReadSecret)
	exectest.Expect(t, b, reader, "FLUSHALL", "-NOPERM")
	select {
	case <-b.Executor.Flushed():
	default:
		t.Error("nobody is told")
	}
	list := b.Executor.TakeFlushes()
	if len(list) != 1 || list[0].NamespaceId != commandtest.AID || list[0].Count != 3 || list[0].TokenId != "t-a-rw" ||
		list[0].Source != "192.0.2.7:4000" || list[0].SinceMs == 0 {
		t.Fatalf("%v", list)
	}
	if again := b.Executor.TakeFlushes(); len(again) != 0 {
		t.Errorf("told twice: %v", again)
	}
	exectest.Expect(t, b, s, "FLUSHDB", "+OK")
	if list = b.Executor.TakeFlushes(); len(list) != 1 || list[0].Count != 1 {
		t.Errorf("after it was told: %v", list)
	}
}
