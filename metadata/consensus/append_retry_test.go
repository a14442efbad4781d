package consensus

import (
	"bytes"
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/metadata/internal/hosttest"
)

// lossyConn delivers every request, but loses the response to a request for which lose returns true.
type lossyConn struct {
	net.Conn
	lose   func(request []byte) bool
	losing bool
}

func (c *lossyConn) Write(b []byte) (int, error) {
	c.losing = c.losing || c.lose(b)
	return c.Conn.Write(b)
}

func (c *lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.losing {
		return 0, errors.New("lost by the test")
	}
	return n, err
}

// A follower installs a snapshot and stores the entries after it, but its response is lost. The leader repeats the
// append, whose previous entry is in the follower's snapshot and not in its log. The follower must still catch up.
func TestResponseLostAfterSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := voterConfig(t, "meta1")
		joiner := voterConfig(t, "meta3", c.ClusterAddr)
		var lost atomic.Bool
		lose := func(b []byte) bool { return bytes.Contains(b, []byte("late0")) && lost.CompareAndSwap(false, true) }
		c.DialRaft = func(ctx context.Context, to string) (net.Conn, error) {
			conn, err := hosttest.DialRaft(ctx, to)
			if err != nil || to != joiner.ClusterAddr {
				return conn, err
			}
			return &lossyConn{Conn: conn, lose: lose}, nil
		}
		first, _ := runVoter(t, c)
		first.ready()
		second, _ := runVoter(t, voterConfig(t, "meta2", c.ClusterAddr))
		first.until("two voters", func() bool { return len(first.raftVoters()) == 2 })
		first.createNamespaces("early", second)
		first.takeSnapshot()
		first.createNamespaces("late", second)

		third, _ := runVoter(t, joiner)
		first.until("the lost response", lost.Load)
		first.createNamespaces("last", third)
		if got, want := third.lastSnapshotIndex(), first.lastSnapshotIndex(); got != want {
			t.Fatalf("the follower's snapshot ends at %d, and the leader's at %d", got, want)
		}
	})
}

// An append whose previous entry is only in the follower's snapshot succeeds if the follower has its first entry.
func TestRepeatedAppendAfterSnapshot(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		state, at := backupOf(t)
		for _, tt := range []struct {
			name          string
			term, entries uint64 // of the second append; the first has three entries of term 2
			accepted      bool
			stored        uint64 // entries in the follower's log at the end
		}{
			{"the same entries", 2, 3, true, 3},
			{"only the first entry", 2, 1, true, 3},
			{"more entries", 2, 5, true, 5},
			{"no entries", 2, 0, false, 3},
			{"entries of another term", 3, 5, false, 3},
		} {
			dir := t.TempDir()
			l := follow(t, dir)
			l.install(state, 2, at)
			if !l.append(2, 2, at+1, at+3) {
				t.Fatal("the follower rejects the entries after the snapshot")
			}
			if got := l.append(2, tt.term, at+1, at+tt.entries); got != tt.accepted {
				t.Errorf("%s: accepted is %v", tt.name, got)
			}
			l.close()
			if has := logRanges(t, dir); !slices.Equal(has, indexRanges{{at + 1, at + tt.stored}}) {
				t.Errorf("%s: the log has %v after a snapshot at %d", tt.name, has, at)
			}
		}
	})
}

// A follower that lacks an entry between its snapshot and its log must reject appends, because it can't apply them.
func TestAppendAcrossAGapIsRejected(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		state, at := backupOf(t)
		l := follow(t, t.TempDir())
		defer l.close()
		l.install(state, 2, at+1)
		if !l.append(2, 2, at+2, at+4) {
			t.Fatal("the follower rejects the entries after the snapshot")
		}
		l.install(state, 2, at)
		if l.append(2, 2, at+1, at+5) {
			t.Errorf("the follower accepts the append without entry %d", at+1)
		}
	})
}
