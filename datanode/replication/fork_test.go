package replication

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// savedKeys returns the keys of a save.
func (n *node) savedKeys(name string) (keys []string) {
	t := n.c.t
	t.Helper()
	s, err := save.Open(n.mem, n.member.saves.Path(name))
	must(t, err)
	must(t, s.Verify(t.Context(), func(dir string) store.Options { return storetest.Options(t, n.mem, dir) }, func(r store.Row) error { return nil }))
	to := "/restored-" + name
	must(t, n.mem.MkdirAll(to, 0o700))
	must(t, s.Install(t.Context(), to))
	opened, err := store.Open(storetest.Options(t, n.mem, generation.Dir{FS: n.mem, Root: to}.StorePath(1)))
	must(t, err)
	defer func() { must(t, opened.Close()) }()
	var tx store.Tx
	opened.Namespace(1).Begin(&tx, store.TxOptions{})
	defer tx.End()
	for k := range tx.Keys(tx.DB(0), store.KeyBounds{}) {
		keys = append(keys, string(k))
	}
	return keys
}

// If a primary's disk loses written pages without a reboot, the primary continues its epoch and reuses indexes that its
// replica has applied. The two logs may then end at the same epoch and index, but with different entries. The replica must
// detect the fork, and preserve its own data in a save.
func TestForkInOneEpoch(t *testing.T) {
	for _, more := range []int{0, 10, 50, 100} { // The primary loses 50 entries that the replica has.
		t.Run(fmt.Sprint(more, " new entries"), func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				_, a, b := newLegacyPair(t)
				var rollBack func()
				a.restart(func() { rollBack = a.backUpDisk() })
				a.put(100, 150)
				eventually(t, "the replica", func() bool { return b.equal(a) })
				b.stop()
				a.restart(rollBack)
				a.put(200, 200+more)
				b.start()
				eventually(t, "the replica to have what the primary has", func() bool { return b.ready() && b.equal(a) })
				a.put(400, 410)
				eventually(t, "the log", func() bool { return b.equal(a) })
				kept := b.member.saves.ListByPrefix(divergedPrefix)
				if len(kept) != 1 || b.member.DivergedSaves() != 1 {
					t.Fatalf("kept %v", kept)
				}
				if keys := b.savedKeys(kept[0]); len(keys) != 150 || !slices.Contains(keys, "k149") {
					t.Errorf("%d keys were kept", len(keys))
				}
			})
		})
	}
}

// A second fork may end at the same index as the first. It gets a save of its own.
func TestForkTwice(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		var rollBack func()
		a.restart(func() { rollBack = a.backUpDisk() })
		b.stop()
		for i := range 3 {
			a.put(100*i+100, 100*i+150)
			b.start()
			eventually(t, "the replica to have what the primary has", func() bool { return b.ready() && b.equal(a) })
			b.stop()
			if kept := b.member.saves.ListByPrefix(divergedPrefix); len(kept) != i {
				t.Fatalf("after %d forks %v are kept", i, kept)
			}
			a.restart(rollBack)
		}
	})
}

// A replica whose disk has lost written pages resumes from its remaining log, without a full sync or a save.
func TestReplicaLostEntries(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		b.stop()
		rollBack := b.backUpDisk()
		b.start()
		a.put(100, 150)
		eventually(t, "the replica", func() bool { return b.equal(a) })
		number := b.member.number
		b.stop()
		rollBack()
		a.put(150, 160)
		b.start()
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
		if b.member.number != number || len(b.member.saves.ListByPrefix("")) != 0 {
			t.Errorf("generation %d after %d, kept %v", b.member.number, number, b.member.saves.ListByPrefix(""))
		}
	})
}

// If the primary's log starts after the replica's last entry, a fork can't be ruled out. The replica then preserves its data
// in a save for a limited time, unless it received its last entry from the primary's current process.
func TestForkBelowTheLog(t *testing.T) {
	for _, restarted := range []bool{false, true} {
		t.Run(fmt.Sprint("restarted ", restarted), func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				_, a, b := newLegacyPair(t)
				eventually(t, "the primary to know what the replica has", func() bool {
					followers := a.member.Followers()
					return len(followers) == 1 && followers[0].Written == a.member.Store().Log().State().Last
				})
				b.stop()
				eventually(t, "the primary to note what the replica has taken", func() bool { return len(a.member.Followers()) == 0 })
				if restarted {
					a.restart(func() {})
				}
				s := a.member.Store()
				for i := 0; s.Log().State().First < 110; i++ {
					a.put(100, 200)
					a.set("large", strings.Repeat("x", 1<<20)) // fills the segment
					_, err := s.Flush(t.Context())
					must(t, err)
					must(t, s.SyncLog())
					_, err = s.Log().DropThrough(s.Log().State().First, s.Applied().Index)
					must(t, err)
					if i == 1000 {
						t.Fatal("the log keeps all")
					}
				}
				b.start()
				eventually(t, "the full sync", func() bool { return b.ready() && b.equal(a) })
				kept := b.member.saves.ListByPrefix("")
				if restarted && (len(kept) != 1 || len(b.savedKeys(kept[0])) != 100) || !restarted && len(kept) != 0 {
					t.Errorf("kept %v", kept)
				}
				if now := b.member.cfg.Now().Add(73 * time.Hour); restarted {
					b.stop() // Tidy isn't safe for concurrent use, and the member's janitor calls it too.
					b.member.lost.RunMaintenance(now, false)
					if kept := b.member.saves.ListByPrefix(""); len(kept) != 0 {
						t.Errorf("kept %v for ever", kept)
					}
				}
			})
		})
	}
}

// fixture is a Member that has a store, but whose Run method is never called.
type fixture struct {
	*savetest.Node
	m *Member
}

func newFixture(t *testing.T, fs vfs.FS) *fixture {
	n := savetest.New(t, fs, nil)
	m := NewMember(Config{
		FS: fs, Dir: savetest.Root, GroupID: testGroup, NodeID: "a", Incarnation: "a", Views: n.Views, Options: n.Options,
		ClusterID: func() string { return "c" }, Now: n.Now, Logger: slog.New(slog.DiscardHandler),
	})
	m.current.Store(n.Store)
	return &fixture{n, m}
}

const replacedPrefix = "replaced-"

// savesDisk reports a full disk while there is a save that preserves the data replaced by a full sync.
type savesDisk struct{ vfs.FS }

func (d savesDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	names, _ := d.List(d.PathJoin(savetest.Root, save.RequestedDir))
	if slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, replacedPrefix) }) {
		return vfs.DiskUsage{AvailBytes: 999}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 40}, nil
}

// If a full sync lacks space, the save from an earlier full sync is deleted. The save of the current store stays, since it
// shares its files with that store.
func TestReplacedSaveMakesRoom(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, savesDisk{vfs.NewMem()})
		last := k.Store.Log().State().Last
		for _, c := range []struct {
			save string
			goes bool
		}{{"replaced-1-7-00c0ffee", true}, {fmt.Sprintf("replaced-1-%d-00c0ffee", last), false}} {
			must(t, k.FS.MkdirAll(k.m.saves.Path(c.save), 0o700))
			f := &follower{m: k.m, staged: &staging{number: 2}}
			err := (&download{f: f}).handleHeader(&atollpb.SnapshotHeader{
				Format: snapshotFormat, SnapshotId: "s", ToIndex: 1, From: &atollpb.Position{HistoryId: "h", Epoch: 1, Index: 1},
				Files: []*atollpb.SnapshotFile{{Name: "000001.sst", Size: 1000}},
			})
			if _, small := errors.AsType[spaceError](err); small == c.goes || err != nil && !small || (len(k.m.saves.ListByPrefix(replacedPrefix)) == 0) != c.goes {
				t.Errorf("%s: %v; kept %v", c.save, err, k.m.saves.ListByPrefix(replacedPrefix))
			}
		}
	})
}

// A diverged replica doesn't begin a full sync while it can't save its own data. It retries until the save succeeds.
func TestPreservingIsRetried(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		var rollBack func()
		a.restart(func() { rollBack = a.backUpDisk() })
		a.put(100, 150)
		eventually(t, "the replica", func() bool { return b.equal(a) })
		must(t, b.member.saves.ClaimDir()) // As a save in progress does.
		number := b.member.number
		a.restart(rollBack)
		eventually(t, "the fork to be seen", func() bool { return b.member.BlockedReason() != nil })
		follows := a.follows.Load()
		eventually(t, "the next attempts", func() bool { return a.follows.Load() > follows+2 })
		if list, err := b.member.disk.List(); err != nil || !slices.Equal(list, []uint64{number}) {
			t.Fatalf("a full sync has begun: %v, %v", list, err)
		}
		b.member.saves.ReleaseDir()
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
	})
}

// Diverged entries that the follower has not applied are preserved in a save and then truncated, without a full sync.
func TestForkedTail(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		s := b.member.Store()
		c.change(func() { c.disks = map[string]string{"b": "another"} }, b) // Makes b stop following.
		eventually(t, "the end of following", func() bool { return b.member.BlockedReason() != nil && !b.member.Status().SourceUp })
		end := s.Applied()
		e := &replog.Entry{Kind: replog.KindData, Epoch: end.Epoch, Index: end.Index + 1, MinRevision: end.MinRevision, Payload: make([]byte, 12)}
		must(t, s.AppendFromPrimary(append(replog.AppendHeader(nil, e), e.Payload...)))
		a.put(200, 210)
		number := b.member.number
		c.change(func() { c.disks = nil }, b)
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
		if kept := b.member.saves.ListByPrefix(divergedPrefix); b.member.number != number || len(kept) != 1 {
			t.Errorf("generation %d after %d, kept %v", b.member.number, number, kept)
		}
	})
}

// If the primary appends an entry while it checks a follower's position, it must not mistake that entry for one that both logs share.
func TestForkWhileThePrimaryWrites(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var reading atomic.Bool // While set, the next read of the log triggers a write, which clears it.
		var k *fixture
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".log") && reading.CompareAndSwap(true, false) {
				return k.Put(2)
			}
			return nil
		}))
		k = newFixture(t, fs)
		k.m.cfg.Peers = func() Placement { return Placement{} }
		must(t, k.Put(1))
		last := k.Store.Log().State().Last
		sum, err := k.Store.Log().EntryChecksum(last)
		must(t, err)
		reading.Store(true)
		pin, d, err := k.m.decideCatchUp(t.Context(), k.Store, &atollpb.SinkHello{
			Epoch: 1, AppliedIndex: last, AppliedSum: sum, WrittenSum: new(*sum + 1),
			Written: &atollpb.Position{HistoryId: "h", Epoch: 1, Index: last + 1},
		})
		must(t, err)
		if pin != nil {
			defer pin.Release()
		}
		if reading.Load() || d.GetAction() != atollpb.FollowAction_FOLLOW_ACTION_CUT || d.GetCutIndex() != last {
			t.Errorf("nothing was appended: %v; %v", reading.Load(), d)
		}
	})
}

// A demoted primary forgets what its followers have acknowledged, even if a follower's stream ends only after the demotion.
func TestAcksAreForgottenOnDemotion(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		o := k.m.source
		for _, late := range []bool{false, true} {
			o.startServing(k.Store)
			_, demoted, err := o.servingStore("c", "a", rpc.WireVersion)
			must(t, err)
			s := &followerState{disk: "b/b", demoted: demoted}
			s.ack.WrittenIndex = 7
			o.addFollower(s)
			if !late {
				o.removeFollower(s)
				if o.ackedByDisk["b/b"] != 7 {
					t.Errorf("taken: %v", o.ackedByDisk)
				}
			}
			o.demote()
			if late {
				o.removeFollower(s)
			}
			if len(o.ackedByDisk) != 0 {
				t.Errorf("late %v: a primary of before knows %v", late, o.ackedByDisk)
			}
		}
	})
}
