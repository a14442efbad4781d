package replication

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"google.golang.org/grpc"
)

func (s *service) Edits(r *atollpb.EditsRequest, st grpc.ServerStreamingServer[atollpb.EditsResponse]) error {
	return s.member.StreamChangedKeys(r, st)
}

func (s *service) PutBack(ctx context.Context, r *atollpb.PutBackRequest) (*atollpb.PutBackResponse, error) {
	return s.member.RestoreLostWrites(ctx, r)
}

// set writes a key on a primary. An empty value deletes the key.
func (n *node) set(key, value string) {
	n.c.t.Helper()
	var tx store.Tx
	n.member.Store().Namespace(1).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}, Revision: n.views.Current().Revision()})
	defer tx.End()
	if value == "" {
		tx.Delete(tx.DB(0), []byte(key))
	} else {
		tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: []byte(value)})
	}
	must(n.c.t, tx.Commit(store.Async))
}

func (n *node) get(key string) string {
	var tx store.Tx
	n.member.Store().Namespace(1).Begin(&tx, store.TxOptions{})
	defer tx.End()
	r, _ := tx.Get(tx.DB(0), []byte(key))
	return string(r.Data)
}

// lostOf sends a lost-writes request to the node, and collects all pages of the response.
func (n *node) lostOf(op atollpb.LostOp, more func(*atollpb.LostRequest)) (lists []*atollpb.LostList, keys []string, restored uint64) {
	n.c.t.Helper()
	r := &atollpb.LostRequest{ClusterId: "c", ToNodeId: n.id, WireVersion: rpc.WireVersion, Op: op, Limit: 7}
	if more != nil {
		more(r)
	}
	for range 1000 {
		out, err := n.member.HandleLostWrites(n.c.t.Context(), r)
		must(n.c.t, err)
		lists, restored = out.GetLists(), restored+out.GetRestored()
		for _, k := range out.GetKeys() {
			keys = append(keys, k.GetKey()+" "+k.GetWhat()+" "+k.GetState())
		}
		if r.After = out.GetNext(); r.After == "" {
			slices.Sort(keys)
			return lists, keys, restored
		}
	}
	n.c.t.Fatal("the pages don't end")
	return nil, nil, 0
}

// failedOver returns two nodes after a forced failover to b, which never received the last writes of the former primary a.
// Node b has taken more writes since, and a is stopped.
func failedOver(t *testing.T) (c *cluster, a, b *node) {
	c = newCluster(t)
	a, b = c.add("a"), c.add("b")
	a.lost, b.lost = a.plainValues(), b.plainValues()
	a.start()
	c.first(a)
	eventually(t, "the primary", a.writable)
	for i := range 20 {
		a.set(fmt.Sprint("k", i), "common")
	}
	b.start()
	b.installView()
	eventually(t, "the sync", func() bool { return b.ready() && b.equal(a) })
	b.stop()
	for i := range 10 {
		a.set(fmt.Sprint("k", i), "lost")
		a.set(fmt.Sprint("new", i), "lost")
	}
	a.set("k10", "")
	a.set("k11", "")
	a.stop()
	b.start()
	c.force(b, "h2", b)
	eventually(t, "the new primary", b.writable)
	b.set("k3", "newer")
	b.set("new3", "newer")
	b.set("new4", "newer")
	b.set("new4", "") // The key is missing, as it was at the fork, but still counts as changed.
	b.set("k5", "lost")
	b.set("k11", "newer")
	b.set("k15", "newer")
	return c, a, b
}

// The former primary lists exactly the writes that only it had, and writes back those whose keys have not changed since.
func TestLostWrites(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := failedOver(t)
		a.start()
		a.installView()
		eventually(t, "the old primary to follow", func() bool { return a.ready() && a.equal(b) })
		if a.member.LostKeys() != 22 || len(a.member.saves.ListByPrefix(divergedPrefix)) != 0 {
			t.Errorf("%d keys, kept %v", a.member.LostKeys(), a.member.saves.ListByPrefix(""))
		}
		lists, keys, _ := a.lostOf(atollpb.LostOp_LOST_OP_LIST, nil)
		want := []string{"k10 removed unchanged", "k11 removed changed"}
		changed := []string{"k3", "k5", "new3", "new4"}
		for i := range 10 {
			for _, k := range []string{fmt.Sprint("k", i), fmt.Sprint("new", i)} {
				state := "unchanged"
				if slices.Contains(changed, k) {
					state = "changed"
				}
				want = append(want, k+" written "+state)
			}
		}
		slices.Sort(want)
		if !slices.Equal(keys, want) {
			t.Errorf("lost\n%s\nwant\n%s", strings.Join(keys, "\n"), strings.Join(want, "\n"))
		}
		if len(lists) != 1 || lists[0].GetKeys() != 22 || lists[0].GetUnchanged() != 17 || lists[0].GetNamespaces()[0].GetKeys() != 22 {
			t.Errorf("lists %v", lists)
		}

		// A change after the listing counts too.
		b.set("k7", "newer")
		_, keys, restored := a.lostOf(atollpb.LostOp_LOST_OP_RESTORE, nil)
		left := []string{"k11 removed changed", "k3 written changed", "k7 written changed", "new3 written changed", "new4 written changed"}
		if !slices.Equal(keys, left) || restored != 17 { // k5 counts as restored, because it already has the lost value.
			t.Errorf("%d were written back, and not %v", restored, keys)
		}
		for key, value := range map[string]string{
			"k0": "lost", "new0": "lost", "k10": "", "k11": "newer", "k3": "newer", "k7": "newer", "new3": "newer", "new4": "", "k15": "newer", "k12": "common",
		} {
			if got := b.get(key); got != value {
				t.Errorf("%s is %q, want %q", key, got, value)
			}
		}

		// A repeated restore changes nothing, even if the node was killed before it recorded its progress. Finally, the
		// operator forces an overwrite.
		b.set("new0", "newest")
		end := b.member.Store().Applied()
		if _, keys, restored = a.lostOf(atollpb.LostOp_LOST_OP_RESTORE, nil); !slices.Equal(keys, left) || restored != 0 || b.member.Store().Applied() != end {
			t.Errorf("again %d, and not %v", restored, keys)
		}
		must(t, a.member.cfg.FS.Remove(filepath.Join(a.member.saves.Path(a.member.saves.ListByPrefix(lostPrefix)[0]), "state")))
		left = append(left[:3:3], append([]string{"new0 written changed"}, left[3:]...)...)
		if _, keys, restored = a.lostOf(atollpb.LostOp_LOST_OP_RESTORE, nil); !slices.Equal(keys, left) || restored != 16 || b.member.Store().Applied() != end {
			t.Errorf("after a kill %d, and not %v", restored, keys)
		}
		_, keys, restored = a.lostOf(atollpb.LostOp_LOST_OP_RESTORE, func(r *atollpb.LostRequest) { r.Overwrite = true })
		if len(keys) != 0 || restored != 6 || b.get("k3") != "lost" || b.get("k11") != "" || b.get("new0") != "lost" || a.member.LostKeys() != 0 {
			t.Errorf("insisting: %d, and not %v; %d left", restored, keys, a.member.LostKeys())
		}
		if a.lostOf(atollpb.LostOp_LOST_OP_REMOVE, nil); len(a.member.saves.ListByPrefix("")) != 0 {
			t.Errorf("kept %v", a.member.saves.ListByPrefix(""))
		}
	})
}

// A restarted node's first report must have its lost keys, or status says that nothing was lost.
func TestLostKeysAreCountedAtTheStart(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := failedOver(t)
		a.start()
		a.installView()
		eventually(t, "the old primary to follow", func() bool { return a.ready() && a.equal(b) })
		a.stop()
		a.start()
		if got := a.member.LostKeys(); got != 22 {
			t.Errorf("%d lost keys, want 22", got)
		}
	})
}

// A key that a node has lost twice ends with the value that was lost last, also when the operator overwrites after a plain restore.
func TestLostWritesOverwriteInOrder(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := failedOver(t)
		follows := func() {
			a.start()
			a.installView()
			eventually(t, "the old primary to follow", func() bool { return a.ready() && a.equal(b) })
		}
		follows()
		b.stop()
		c.force(a, "h3", a)
		eventually(t, "the first primary again", a.writable)
		a.set("k3", "lost last")
		a.stop()
		b.start()
		c.force(b, "h4", b)
		eventually(t, "the second primary again", b.writable)
		follows()
		for _, overwrite := range []bool{false, true} {
			lists, left, _ := a.lostOf(atollpb.LostOp_LOST_OP_RESTORE, func(r *atollpb.LostRequest) { r.Overwrite = overwrite })
			if len(lists) != 2 || lists[0].GetKeys() != 1 || b.get("k3") != "lost last" {
				t.Errorf("overwrite %v: the key has %q after the restore of %v", overwrite, b.get("k3"), lists)
			}
			if !slices.ContainsFunc(left, func(k string) bool { return strings.HasPrefix(k, "k3 ") }) {
				t.Errorf("overwrite %v: the older value isn't listed as left: %q", overwrite, left)
			}
		}
	})
}

// If another node becomes the primary while a node has a complete but uninstalled full sync, the node preserves the staged data in a save.
func TestLostWritesOfAFullSync(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a, b, d := c.add("a"), c.add("b"), c.add("d")
		var taken, room atomic.Bool
		b.fs = errorfs.Wrap(b.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind != errorfs.OpCreate || filepath.Base(op.Path) != generation.CurrentFile+".tmp" || room.Load() {
				return nil
			}
			taken.Store(true)
			return syscall.ENOSPC
		}))
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		a.set("lost", "1")
		b.start()
		b.installView()
		eventually(t, "a full sync without room for its end", taken.Load)
		a.stop()
		d.start()
		c.force(d, "h2", b, d)
		eventually(t, "the new primary", d.writable)
		eventually(t, "the save", func() bool { return len(b.member.saves.ListByPrefix(divergedPrefix)) == 1 })
		room.Store(true)
		eventually(t, "the next sync", func() bool { return b.ready() && b.equal(d) })
		if got := b.get("lost"); got != "" {
			t.Errorf("the lost write is shown: %q", got)
		}
	})
}

// If an operator forces a node to be primary during a full sync, the node serves its older data, and preserves the newer staged data in a save.
func TestForcedFailoverDuringAFullSync(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		var late, taken atomic.Bool
		b.fs = errorfs.Wrap(b.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind != errorfs.OpCreate || filepath.Base(op.Path) != generation.CurrentFile+".tmp" || !late.Load() {
				return nil
			}
			taken.Store(true)
			return syscall.ENOSPC
		}))
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		a.set("k", "1")
		b.start()
		b.installView()
		eventually(t, "the sync", func() bool { return b.ready() && b.equal(a) })
		b.stop()
		late.Store(true)
		c.force(a, "h2", a)
		eventually(t, "another history", func() bool { return a.writable() && a.member.Store().Applied().History == "h2" })
		a.set("k", "2")
		b.start()
		b.installView()
		eventually(t, "a full sync without room for its end", taken.Load)
		a.stop()
		c.force(b, "h3", b)
		eventually(t, "the new primary", b.writable)
		kept := b.member.saves.ListByPrefix(divergedPrefix)
		if got := b.get("k"); got != "1" || !slices.ContainsFunc(kept, func(name string) bool { return strings.HasSuffix(name, "staged") }) {
			t.Errorf("k is %q, and kept are %v", got, kept)
		}
	})
}

// plainValues returns a lost.Values that handles only plain strings. The real implementation is in package datanode.
func (n *node) plainValues() *lost.Values {
	return &lost.Values{
		Read: savetest.ReadString,
		Write: func(_ context.Context, v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, string) {
			s := n.member.Store()
			var tx store.Tx
			s.Namespace(v.GetNamespaceId()).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(int(v.GetDb()), v.GetKey())}})
			defer tx.End()
			db := tx.DB(int(v.GetDb()))
			if r, ok := tx.Get(db, v.GetKey()); ok == !v.GetRemoved() && bytes.Equal(r.Data, v.GetDump()) {
				return atollpb.PutBackResult_PUT_BACK_RESULT_SAME, ""
			}
			if was, err := changed(); !v.GetOverwrite() && (was || v.GetChanged() || err != nil) {
				return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, ""
			}
			if v.GetRemoved() {
				tx.Delete(db, v.GetKey())
			} else {
				tx.Put(db, v.GetKey(), store.Row{Type: store.TypeString, Data: v.GetDump()})
			}
			if err := tx.Commit(store.Async); err != nil {
				return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, err.Error()
			}
			return atollpb.PutBackResult_PUT_BACK_RESULT_DONE, ""
		},
	}
}

// Name prefixes of the directories that hold preserved data.
const (
	divergedPrefix = "diverged-"
	lostPrefix     = "lost-"
)

// The save from which a former primary lists its lost writes is temporary. The gauge of saves that need an operator never counts it.
func TestRejoinCountsNoDivergedSave(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := failedOver(t)
		var during, reads atomic.Int64
		started := make(chan struct{})
		read := a.lost.Read
		a.lost.Read = func(s *store.Store, e store.Edit, most int) (store.Type, []byte, int64, error) {
			<-started
			if reads.Load() == 0 {
				time.Sleep(11 * time.Second) // so that the janitor counts the saves meanwhile
			}
			during.Add(a.member.DivergedSaves())
			reads.Add(1)
			return read(s, e, most)
		}
		a.start()
		close(started)
		a.installView()
		eventually(t, "the old primary to follow", func() bool { return a.ready() && a.equal(b) })
		if reads.Load() == 0 {
			t.Fatal("no lost write was listed")
		}
		if after := a.member.DivergedSaves(); during.Load() != 0 || after != 0 {
			t.Errorf("diverged saves: counted %d times while the list was made, %d afterwards", during.Load(), after)
		}
	})
}
