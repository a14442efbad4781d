package replication

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// openRead is a read transaction that stays open while the node's role changes.
type openRead struct {
	in *store.ReaderEpoch
	tx store.Tx
}

func (n *node) begin(key string, d store.Durability) *openRead {
	s := n.member.Store()
	r := &openRead{in: s.Enter()}
	s.Namespace(1).SetDurability(d, n.views.Current().Revision())
	s.Namespace(1).Begin(&r.tx, store.TxOptions{Hashes: []uint64{store.HashKey(0, []byte(key))}})
	r.tx.Get(r.tx.DB(0), []byte(key))
	return r
}

func (r *openRead) end(d store.Durability) error {
	defer r.in.Leave()
	defer r.tx.End()
	return r.tx.Commit(d)
}

// aboutToLead reports whether the node has persisted that it is about to lead the group's current epoch.
func (n *node) aboutToLead() bool {
	note, err := n.member.readLeaderState()
	return err == nil && note.Epoch == n.c.record().Epoch
}

// A transaction that began on a replica follows a replica's rules until it ends. It must not wait for the in-sync set while
// the node is becoming the primary: the epoch start waits for the transaction, so that would deadlock.
func TestReadAcrossEpochStart(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b")
		a, b := nodes[0], nodes[1]
		r := b.begin("k", store.Replicated)
		c.down(a)
		c.fence(b)
		c.choose(a)
		for !b.aboutToLead() { // b then blocks on a mutex until the read ends, which stops the fake clock.
			runtime.Gosched()
		}
		if err := r.end(store.Replicated); err != nil {
			t.Errorf("a read that began before the epoch start: %v", err)
		}
		eventually(t, "b to lead", b.writable)
	})
}

// A new primary exposes the rows that it has inherited only once the whole in-sync set has them. That holds even in a
// namespace that it has already served as a replica.
func TestInheritedRows(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b", "x")
		a, b, x := nodes[0], nodes[1], nodes[2]
		if err := c.changeRecord(func(r group.Record) (group.Record, error) { return r.Configure(3, r.FailoverAfter, c.revision) }); err != nil {
			t.Fatal(err)
		}
		if _, err := a.write("k", "kept", store.Replicated); err != nil {
			t.Fatal(err)
		}
		eventually(t, "b to show it", func() bool { got, err := b.read("k", store.Replicated); return err == nil && got == "kept" })
		c.down(x)
		last := a.writeLater(t, "k", "not kept")
		eventually(t, "b to have it", func() bool { return b.member.Store().Log().State().Last >= last })
		c.down(a)
		c.failover(a, b)
		s := b.member.Store()
		eventually(t, "b to answer", func() bool { return s.IsDurable(0, store.Async|store.Seen) })
		rests := func() uint64 {
			r := b.begin("k", store.Replicated)
			defer r.in.Leave()
			defer r.tx.End()
			if err := r.tx.Commit(store.Later); err != nil {
				t.Fatal(err)
			}
			return r.tx.DependencyIndex()
		}
		if got := rests(); got < last {
			t.Errorf("b answers with entry %d once all have entry %d", last, got)
		}
		c.up(x)
		eventually(t, "the other member to have it", func() bool { return s.IsDurable(rests(), store.Replicated|store.Seen) })
	})
}

// writeLater sets a key without waiting for the replicas' acknowledgements, and returns the entry's index.
func (n *node) writeLater(t *testing.T, key, value string) uint64 {
	t.Helper()
	index, err := n.writeAs(key, value, store.Replicated, store.Later)
	must(t, err)
	return index
}

// watchedFS calls made whenever a file gets its final name.
type watchedFS struct {
	vfs.FS
	made func(path string)
}

func (f watchedFS) Rename(from, to string) error {
	err := f.FS.Rename(from, to)
	f.made(to)
	return err
}

// If a node is fenced for an epoch while it is preparing to lead that epoch, it doesn't lead it.
func TestFenceDuringEpochStart(t *testing.T) {
	for _, file := range []string{voteFile, leaderFile} {
		t.Run(file, func(t *testing.T) {
			inParallel(t, func(t *testing.T) {
				c, nodes := newGroup(t, "a", "b")
				a, b := nodes[0], nodes[1]
				c.down(b)
				var once sync.Once
				var promising sync.WaitGroup
				defer promising.Wait() // Promise still needs the store after the node has stepped back.
				armed := false
				b.fs = watchedFS{b.mem, func(path string) {
					c.mu.Lock()
					now := armed
					c.mu.Unlock()
					if !now || !strings.HasSuffix(path, file) {
						return
					}
					once.Do(func() {
						epoch := c.record().Epoch
						promising.Go(func() {
							if _, err := b.member.FenceEpoch(context.Background(), &atollpb.PromiseRequest{ClusterId: "c", ToNodeId: "b", GroupId: testGroup, Epoch: epoch}); err != nil {
								t.Error(err)
							}
						})
						if file == leaderFile {
							promising.Wait() // Not for the vote file, because FenceEpoch waits for that file's write.
						}
					})
				}}
				c.up(b)
				eventually(t, "b to be in sync", func() bool { return c.inSync(a, b) && b.ready() })
				c.down(a)
				c.fence(b)
				c.mu.Lock()
				armed = true
				c.mu.Unlock()
				c.choose(a)
				epoch := c.record().Epoch
				eventually(t, "the promise", func() bool { _, v, _, _ := b.member.votes.state(); return !v.AcceptsEpoch(epoch) })
				eventually(t, "b to give up", func() bool { // Either before it becomes the primary, or just after.
					role := b.member.Store().Role()
					return role == store.Quiesced || role == store.Replica && b.member.Status().Note == "the group is about to choose a primary"
				})
			})
		})
	}
}

// A restarted primary may expose entries that its previous process had applied. That doesn't make them committed, and
// replicas must not apply them yet.
func TestRestartedPrimaryShowsOnlyCommitted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b", "x")
		a, b, x := nodes[0], nodes[1], nodes[2]
		if err := c.changeRecord(func(r group.Record) (group.Record, error) { return r.Configure(3, r.FailoverAfter, c.revision) }); err != nil {
			t.Fatal(err)
		}
		if _, err := a.write("k", "kept", store.Replicated); err != nil {
			t.Fatal(err)
		}
		c.down(x)
		c.down(b) // With the entry, b would win the failover, because a member that hasn't restarted wins a tie.
		last := a.writeLater(t, "k", "not kept")
		c.down(a) // A clean stop flushes the uncommitted row to Pebble.
		c.up(a)
		c.up(b)
		if n := c.failover(nil, a, b); n != a {
			t.Fatalf("%s leads", n.id)
		}
		eventually(t, "b to have the entry", func() bool {
			for _, f := range a.member.Followers() {
				if f.NodeID == "b" && f.Written >= last {
					return true
				}
			}
			return false
		})
		if got := a.member.Store().Log().Committed(); got >= last {
			t.Errorf("entry %d is committed, and a member of the set lacks it", last)
		}
		if got := b.member.Store().Applied().Index; got >= last {
			t.Errorf("a replica shows entry %d, which the group may lose", got)
		}
	})
}
