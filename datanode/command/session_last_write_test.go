package command_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// nextEpoch makes the primary begin a new epoch. The views of both nodes say that it begins at index start.
func nextEpoch(t *testing.T, start uint64, primary, replica *commandtest.Bench) {
	t.Helper()
	for _, b := range []*commandtest.Bench{primary, replica} {
		v := commandtest.FullView(101)
		v.Groups[0].Epoch, v.Groups[0].Epochs = 101, []*atollpb.EpochStart{{Epoch: 1, StartIndex: 1}, {Epoch: 101, StartIndex: start}}
		b.InstallView(t, v)
	}
	primary.Node.Data.StopWrites(store.Replica)
	if err := primary.Node.Data.BeginEpoch(101, primary.Node.Data.Applied().History, 101); err != nil {
		t.Fatal(err)
	}
}

// TestWaitAfterAFailover: if a failover has lost the session's write, WAIT returns MAYBE once instead of a count, even after a later write.
func TestWaitAfterAFailover(t *testing.T) {
	for kept, want := range []string{"-MAYBE a failover", ":1"} {
		for _, between := range [][]string{nil, {"SET k w", "+OK"}} {
			for at := range 2 {
				primary, replica := exectest.NewReplicaAndPrimary(t)
				primary.Node.SetReplicaAcks(1, 1)
				b := []*commandtest.Bench{primary, replica}[at]
				s := b.Session(t, commandtest.AWriteSecret)
				exectest.Expect(t, b, s, "SET k v", "+OK")
				nextEpoch(t, primary.Node.Data.Applied().Index+uint64(kept), primary, replica)
				exectest.Expect(t, b, s, between...)
				exectest.Expect(t, b, s, "WAIT 1 0", want, "WAIT 1 0", ":1")
			}
		}
	}
}

// TestReadAfterALostWrite: a read on a replica waits for the session's writes that survived a failover, and not for the lost ones.
func TestReadAfterALostWrite(t *testing.T) {
	primary, replica := exectest.NewReplicaAndPrimary(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, s, "SET k v", "+OK", "SET k w", "+OK")
	last := primary.Node.Data.Applied().Index
	nextEpoch(t, last, primary, replica)
	replica.Do(t, s, "GET", "k")
	if !slices.Equal(replica.Node.WaitedFor, []uint64{last - 1}) {
		t.Errorf("the read waited for entries %d, want %d", replica.Node.WaitedFor, last-1)
	}
}

// TestRetriedTransactionKeepsWatches: an UNWATCH inside a refused attempt has no effect on the retry.
func TestRetriedTransactionKeepsWatches(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Minute})
		s, reply := b.Session(t, commandtest.AWriteSecret), make(chan string)
		exectest.Expect(t, b, s, "SET k v PX 1000", "+OK", "WATCH k", "+OK", "MULTI", "+OK", "UNWATCH", "+QUEUED", "SET k w", "+QUEUED")
		b.Node.Data.StopWrites(store.Quiesced)
		go func() { reply <- b.Do(t, s, "EXEC") }()
		time.Sleep(2 * time.Second) // the key expires meanwhile
		b.Node.Data.ResumeAsPrimary()
		if got := <-reply; got != "*-1\r\n" {
			t.Errorf("EXEC has answered %q", got)
		}
	})
}

// TestReadOnAFormerPrimary: a node that still has lost entries doesn't mistake one of them for the session's write.
func TestReadOnAFormerPrimary(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		primary, former := exectest.NewReplicaAndPrimary(t)
		former.Node.SetReplica(false)
		for range 5 {
			exectest.Expect(t, former, former.Session(t, commandtest.AWriteSecret), "INCR k", ":")
		}
		former.Node.SetReplica(true)
		nextEpoch(t, primary.Node.Data.Applied().Index+1, primary, former)
		exectest.Expect(t, former, former.Session(t, commandtest.AWriteSecret), "SET k new", "+OK", "GET k", "-ERR this replica has not applied")
	})
}

// TestWriteThatChangesNothing: the reply to a no-op write may name an old entry. The next read must still wait for the session's earlier
// write.
func TestWriteThatChangesNothing(t *testing.T) {
	_, replica := exectest.NewReplicaAndPrimary(t)
	replica.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
		reply(command.ForwardReply{RESP: []byte("+OK\r\n"), Index: 100, Epoch: 1})
		reply(command.ForwardReply{RESP: []byte(":0\r\n"), Index: 5, Epoch: 1})
		return nil
	}
	replica.Pipeline(t, replica.Session(t, commandtest.AWriteSecret), []string{"SET", "a", "1"}, []string{"SETNX", "b", "x"}, []string{"GET", "a"})
	if !slices.Equal(replica.Node.WaitedFor, []uint64{100}) {
		t.Errorf("the read waited for entries %d, want 100", replica.Node.WaitedFor)
	}
}

// laggingPair returns a primary and a replica that applies the log only when a command waits for it.
func laggingPair(t *testing.T) (primary, replica *commandtest.Bench) {
	primary, replica = exectest.NewReplicaAndPrimary(t)
	replica.Node.Data.StopWrites(store.Replica)
	replica.Node.OnWaitApplied = func(uint64) error {
		exectest.ShipLog(t, primary.Node.Data, replica.Node.Data)
		return nil
	}
	return primary, replica
}

// TestReadAfterAnotherConnectionsWrite checks every way of writing through a replica against every way of reading on it.
func TestReadAfterAnotherConnectionsWrite(t *testing.T) {
	for _, write := range [][]string{
		{"RPUSH k v", ":1"},
		{"EVAL return(redis.call('RPUSH',KEYS[1],'v')) 1 k", ":1"},
		{"MULTI", "+OK", "RPUSH k v", "+QUEUED", "EXEC", "*1"},
		{"BLMOVE source k LEFT LEFT 0", "$1"},
	} {
		for _, read := range [][]string{
			{"LLEN k", ":1"},
			{"EVAL_RO return(redis.call('LLEN',KEYS[1])) 1 k", ":1"},
			{"MULTI", "+OK", "LLEN k", "+QUEUED", "EXEC", "*1\r\n:1"},
			{"DBSIZE", ":2"},
			{"KEYS k", "*1"},
		} {
			primary, replica := laggingPair(t)
			exectest.Expect(t, primary, primary.Session(t, commandtest.AWriteSecret), "RPUSH source v v", ":2")
			reader := replica.Session(t, commandtest.AReadSecret)
			exectest.Expect(t, replica, replica.Session(t, commandtest.AWriteSecret), write...)
			exectest.Expect(t, replica, replica.Session(t, commandtest.BWriteSecret), "GET k", "$-1")
			if len(replica.Node.WaitedFor) > 0 {
				t.Errorf("another namespace has waited for %v", write)
			}
			exectest.Expect(t, replica, reader, read...)
		}
	}
}

// TestSteadyWriterStarvesNoReader: a read doesn't wait for writes that were forwarded after it had arrived.
func TestSteadyWriterStarvesNoReader(t *testing.T) {
	primary, replica := laggingPair(t)
	writer := replica.Session(t, commandtest.AWriteSecret)
	replica.Node.OnWaitApplied = func(uint64) error {
		if exectest.ShipLog(t, primary.Node.Data, replica.Node.Data); len(replica.Node.WaitedFor) < 10 {
			replica.Do(t, writer, "INCR", "n")
		}
		return nil
	}
	exectest.Expect(t, replica, writer, "INCR n", ":1")
	exectest.Expect(t, replica, replica.Session(t, commandtest.AWriteSecret), "GET n", "$1\r\n1", "GET n", "$1\r\n2")
}

// TestBatcherRefusesStaleReads: a cross-connection batch can't wait, so it takes a read only once the write is applied.
func TestBatcherRefusesStaleReads(t *testing.T) {
	primary, replica := laggingPair(t)
	reader := replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, replica.Session(t, commandtest.AWriteSecret), "SET k v", "+OK")
	batcher := replica.Executor.NewBatcher()
	if !batcher.Begin() {
		t.Fatal("no store handle")
	}
	if added(batcher, reader, pipelineOf("GET k")) {
		t.Error("the read has joined a batch before the write was applied")
	}
	batcher.End()
	exectest.ShipLog(t, primary.Node.Data, replica.Node.Data)
	if got := executeShared(t, batcher, []*command.Session{reader}, [][]redcon.Command{pipelineOf("GET k")}); got[0] != "$1\r\nv\r\n" {
		t.Errorf("GET: %q", got)
	}
}

// TestReadsWithoutAPrimary: if the primary is gone with a write, only the writer's connection keeps failing.
func TestReadsWithoutAPrimary(t *testing.T) {
	const notApplied = "-ERR this replica has not applied"
	_, replica := laggingPair(t)
	writer, reader, linked := replica.Session(t, commandtest.AWriteSecret), replica.Session(t, commandtest.AWriteSecret), true
	replica.Node.OnFacts = func(f *command.Facts) { f.SourceUp = linked }
	replica.Node.OnWaitApplied = func(uint64) error { return context.DeadlineExceeded }
	exectest.Expect(t, replica, writer, "SET k v", "+OK")
	exectest.Expect(t, replica, reader, "GET k", notApplied, "GET k", notApplied)
	linked = false
	exectest.Expect(t, replica, reader, "GET k", notApplied, "GET k", "$-1")
	exectest.Expect(t, replica, writer, "GET k", notApplied)
}

// TestWriteThatChangesNothingInANewEpoch: such a write doesn't hide a write that has survived from the epoch before.
func TestWriteThatChangesNothingInANewEpoch(t *testing.T) {
	primary, replica := exectest.NewReplicaAndPrimary(t)
	writer := replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, writer, "SET k v", "+OK", "SET k w", "+OK")
	last := primary.Node.Data.Applied().Index
	nextEpoch(t, last+1, primary, replica)
	replica.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
		reply(command.ForwardReply{RESP: []byte(":0\r\n"), Index: 1, Epoch: 101})
		return nil
	}
	exectest.Expect(t, replica, writer, "SETNX b x", ":0")
	replica.Do(t, replica.Session(t, commandtest.AWriteSecret), "GET", "k")
	if !slices.Equal(replica.Node.WaitedFor, []uint64{last}) {
		t.Errorf("the read waited for entries %d, want %d", replica.Node.WaitedFor, last)
	}
}

// A stall that the other timeouts tolerate must not fail a read.
func TestApplyTimeoutIsScaled(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: true, TimeoutScale: 5})
		b.Node.SetReplica(true)
		b.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
			reply(command.ForwardReply{RESP: []byte("+OK\r\n"), Index: 100, Epoch: 1})
			return nil
		}
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "SET k v", "+OK")
		b.Node.Stalled = make(chan struct{}, 1)
		began := time.Now()
		exectest.Expect(t, b, s, "GET k", "-ERR this replica has not applied")
		if waited := time.Since(began); waited != 25*time.Second {
			t.Errorf("the read has waited for %v", waited)
		}
	})
}

func TestWaitingReadNoticesALostWrite(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		primary, replica := exectest.NewReplicaAndPrimary(t)
		s := replica.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, replica, s, "SET k v", "+OK")
		replica.Node.Stalled = make(chan struct{}, 1)
		reply := make(chan string)
		go func() { reply <- replica.Do(t, s, "GET", "k") }()
		<-replica.Node.Stalled
		nextEpoch(t, primary.Node.Data.Applied().Index, primary, replica)
		if got := <-reply; !strings.HasPrefix(got, "$-1") {
			t.Errorf("GET: %q", got)
		}
	})
}

// The view names a new primary before that node has applied the rest of its log.
func TestReadWhileNewPrimaryCatchesUp(t *testing.T) {
	_, replica := laggingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, s, "SET k v", "+OK")
	replica.Node.SetReplica(false)
	exectest.Expect(t, replica, s, "GET k", "$1\r\nv")
}
