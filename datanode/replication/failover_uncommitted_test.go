package replication

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

// A node applies its uncommitted entries before it leads. If it then fails to start its epoch, the next primary may lack them.
func TestFailedEpochStartShowsOnlyCommitted(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b", "x")
		a, b, x := nodes[0], nodes[1], nodes[2]
		var failEpochStart atomic.Bool
		c.down(b)
		b.fs = watchedFS{b.mem, func(path string) {
			if strings.HasSuffix(path, voteFile) && failEpochStart.Swap(false) {
				// The applier waits for this lock, so the fence comes before the start of the epoch.
				read := b.begin("k", store.Replicated)
				go func() {
					defer read.in.Leave()
					defer read.tx.End()
					must(t, b.member.votes.fence(c.record().Epoch))
				}()
			}
		}}
		c.up(b)
		eventually(t, "b to be in sync", func() bool { return c.inSync(nodes...) && b.ready() })
		must(t, c.changeRecord(func(r group.Record) (group.Record, error) { return r.Configure(3, r.FailoverAfter, c.revision) }))
		_, err := a.write("k", "kept", store.Replicated)
		must(t, err)
		eventually(t, "b to show it", func() bool { got, err := b.read("k", store.Replicated); return err == nil && got == "kept" })

		c.down(x)
		last := a.writeLater(t, "k", "uncommitted")
		eventually(t, "b to have it", func() bool { return b.member.Store().Log().State().Last >= last })
		c.down(a)
		c.fence(b)
		failEpochStart.Store(true)
		c.choose(a)
		eventually(t, "b to give up", func() bool { return b.member.Status().Note == reasonNoPrimary })

		expectHidden := func(when string) {
			if applied := b.member.Store().Applied().Index; applied != last {
				t.Fatalf("%s, b has applied entry %d, want %d", when, applied, last)
			}
			began := time.Now()
			if err := b.begin("k", store.Replicated).end(store.Replicated); !errors.Is(err, store.ErrUncommitted) {
				t.Errorf("%s, a read of the uncommitted entry ends with %v", when, err)
			}
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%s, the read would have delayed an epoch start for %v", when, waited)
			}
		}
		expectHidden("after the failed epoch start")
		c.down(b)
		c.up(b)
		expectHidden("after a restart")

		// The next primary has the entry too, but can't commit it yet.
		must(t, b.member.votes.recordFollowing(c.record().Epoch+1, group.Member{Node: "a", Incarnation: "1", Boot: "1"}))
		c.down(b)
		c.up(b)
		expectHidden("after a restart as a replica")
		committed, err := b.member.lastCommitted(b.member.Store())
		must(t, err)
		if committed >= last {
			t.Errorf("b would testify that entry %d is committed", committed)
		}
	})
}
