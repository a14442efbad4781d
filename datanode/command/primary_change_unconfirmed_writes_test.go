package command_test

import (
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// endingEpoch is a group that acknowledges no entry, and whose epoch ends when a reply waits for one.
type endingEpoch struct{ end func() }

func (endingEpoch) Kept(index uint64, _ store.Durability) bool { return index == 0 }
func (endingEpoch) Takes() (now, soon bool)                    { return true, true }
func (endingEpoch) Appending(uint64)                           {}
func (k endingEpoch) Keep(uint64, store.Durability) error {
	k.end()
	return store.ErrMaybe
}

// TestRepliesAcrossEpochs: when the epoch ends while a reply waits, the reply is sent only if the same node leads the very next epoch and
// has retained the entry. Otherwise a write gets MAYBE, and a read gets TRYAGAIN.
func TestRepliesAcrossEpochs(t *testing.T) {
	const maybe, tryAgain = "-MAYBE", "-TRYAGAIN"
	for _, tt := range []struct {
		name    string
		epochs  []uint64 // the epochs after the first
		start   uint64   // first index of the next epoch; the write is entry 2
		replica bool
		want    string
	}{
		{"the same primary", []uint64{2}, 3, false, "+OK"},
		{"another primary", []uint64{2}, 3, true, maybe},
		{"the entry is cut", []uint64{2}, 2, false, maybe},
		{"an epoch in between", []uint64{2, 3}, 3, false, maybe},
		{"no new epoch", nil, 0, false, maybe},
	} {
		for _, way := range []string{"pipeline", "transaction", "cross-connection batch"} {
			b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Hour})
			exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
			var renewing sync.WaitGroup
			b.Node.Data.SetCommitWaiter(endingEpoch{func() {
				if tt.epochs != nil {
					b.Node.SetReplica(tt.replica)
					beginEpochs(t, b, &renewing, new(gathering), tt.epochs, tt.start)
				}
			}})
			got := setAndGet(t, b, way)
			renewing.Wait()
			want := []string{tt.want, "$1"}
			switch {
			case way == "transaction" && tt.want == maybe:
				want = []string{maybe}
			case way == "transaction":
				want = []string{"*2", tt.want, "$1"}
			case tt.want == maybe:
				want[1] = tryAgain
			}
			for i, line := range strings.SplitN(got, "\r\n", len(want)) {
				if !strings.HasPrefix(line, want[i]) {
					t.Errorf("%s, in a %s: got %q, want %q", tt.name, way, got, want)
				}
			}
		}
	}
}

// beginEpochs installs a view with further epochs, and has the store begin the last one once all store handles are released.
func beginEpochs(t *testing.T, b *commandtest.Bench, renewing *sync.WaitGroup, next store.CommitWaiter, epochs []uint64, start uint64) {
	last, revision := epochs[len(epochs)-1], b.Node.Views.Current().Revision()
	g := &atollpb.Group{Id: 1, Primary: commandtest.NodeID, Epoch: last, HistoryId: "history", Epochs: []*atollpb.EpochStart{{Epoch: 1, StartIndex: 1}}}
	for i, epoch := range epochs {
		g.Epochs = append(g.Epochs, &atollpb.EpochStart{Epoch: epoch, StartIndex: start + uint64(i)})
	}
	b.InstallView(t, &atollpb.ViewFrame{FromRevision: revision, Revision: revision + 1, Last: true, Groups: []*atollpb.Group{g}})
	renewing.Go(func() {
		b.Node.Data.StopWrites(store.Replica)
		b.Node.Data.SetNextCommitWaiter(next)
		if err := b.Node.Data.BeginEpoch(last, "history", 0); err != nil {
			t.Error(err)
		}
	})
}

// setAndGet returns the replies to a write and a read in the same batch.
func setAndGet(t *testing.T, b *commandtest.Bench, way string) string {
	s := b.Session(t, commandtest.AWriteSecret)
	switch way {
	case "pipeline":
		return b.Pipeline(t, s, []string{"SET", "k", "v"}, []string{"GET", "k"})
	case "transaction":
		exectest.Expect(t, b, s, "MULTI", "+OK", "SET k v", "+QUEUED", "GET k", "+QUEUED")
		return b.Do(t, s, "EXEC")
	}
	return inBatch(t, b, s, "SET k v", "GET k")
}

// inBatch executes commands in a cross-connection batch, waits for its commit, and returns the replies.
func inBatch(t *testing.T, b *commandtest.Bench, s *command.Session, lines ...string) string {
	s.Out.Reset(0)
	j := b.Executor.NewBatcher()
	if !j.Begin() || !added(j, s, pipelineOf(lines...)) {
		t.Fatal("the commands don't join")
	}
	var u *command.PendingCommit
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { u = r.Unsettled })
	j.End()
	if err := u.Wait(); err != nil && !command.SurviveEpochChange([]*command.PendingCommit{u}) {
		s.FailUnconfirmedReplies(len(lines), err)
	}
	return string(s.Out.Bytes())
}

// complete is a group whose members acknowledge every entry at once.
type complete struct{}

func (complete) Kept(uint64, store.Durability) bool  { return true }
func (complete) Takes() (now, soon bool)             { return true, true }
func (complete) Appending(uint64)                    {}
func (complete) Keep(uint64, store.Durability) error { return nil }

// tooFew is a group with a lease but fewer members than min-insync. Like a real group, it allows reads and acknowledges no `replicated` or
// `durable` write.
type tooFew struct{}

func (tooFew) Kept(_ uint64, d store.Durability) bool {
	return d&store.Seen != 0 || d < store.Replicated
}
func (tooFew) Takes() (now, soon bool) { return false, false }
func (tooFew) Appending(uint64)        {}
func (k tooFew) Keep(index uint64, d store.Durability) error {
	if k.Kept(index, d) {
		return nil
	}
	return store.ErrMaybe
}

// endEpochOnce ends the epoch when a reply first waits for an entry. The same node leads the next epoch, with next as its commit waiter.
func endEpochOnce(t *testing.T, b *commandtest.Bench, next store.CommitWaiter) (renewing *sync.WaitGroup) {
	renewing = new(sync.WaitGroup)
	b.Node.Data.SetCommitWaiter(endingEpoch{sync.OnceFunc(func() {
		beginEpochs(t, b, renewing, next, []uint64{2}, b.Node.Data.Applied().Index+1)
	})})
	return renewing
}

// replicated returns a bench whose namespace A is `replicated`, and whose sessions wait for the next epoch.
func replicated(t *testing.T) *commandtest.Bench {
	b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Hour})
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(complete{})
	return b
}

// TestNextEpochNeedsMinInSync: a write that survives into the next epoch still needs min-insync members to be acknowledged.
func TestNextEpochNeedsMinInSync(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := replicated(t)
		reply := popBeside(t, b)
		defer endEpochOnce(t, b, tooFew{}).Wait()
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", "-MAYBE")
		if got := <-reply; got != "" {
			t.Errorf("the served pop has answered %q", got)
		}
	})
}

// TestBatchInNextEpochNeedsMinInSync is like TestNextEpochNeedsMinInSync, for a cross-connection batch that has written nothing.
func TestBatchInNextEpochNeedsMinInSync(t *testing.T) {
	b := replicated(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k v", "+OK")
	defer endEpochOnce(t, b, tooFew{}).Wait()
	if got := inBatch(t, b, s, "SETNX k w"); !strings.HasPrefix(got, "-MAYBE") {
		t.Errorf("got %q", got)
	}
}

// deposing is a group whose primary is told to step down while a reply waits for it.
type deposing struct {
	complete
	data    *store.Store
	stopped chan struct{}
	early   bool // the store changed its role while the reply was waiting
}

func (d *deposing) Keep(uint64, store.Durability) error {
	if d.stopped == nil {
		d.stopped = make(chan struct{})
		go func() {
			defer close(d.stopped)
			d.data.StopWrites(store.Replica)
		}()
		for !d.data.RoleChangeOrClosePending() && d.data.Role() == store.Primary {
			runtime.Gosched()
		}
		for range 1000 {
			runtime.Gosched()
		}
	}
	d.early = d.early || d.data.Role() != store.Primary
	return nil
}

// TestNextEpochIsCheckedUnderAStoreHandle: without a store handle, the node could step down before it waits for the group, and a former
// primary's commit waiter lets `async` replies through.
func TestNextEpochIsCheckedUnderAStoreHandle(t *testing.T) {
	b := replicated(t)
	next := &deposing{data: b.Node.Data}
	defer endEpochOnce(t, b, next).Wait()
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SET k v", "+OK")
	if <-next.stopped; next.early {
		t.Error("the node has stepped down between its check and the wait for the group")
	}
}
