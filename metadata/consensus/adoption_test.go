package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc"
)

// entryCountingConn counts the writes that carry a command with the text "after0".
type entryCountingConn struct {
	net.Conn
	count *atomic.Int64
}

func (c entryCountingConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("after0")) {
		c.count.Add(1)
	}
	return c.Conn.Write(p)
}

// The leader's next index for an absent node dates from its election, and so can be below the snapshot with which the node returns.
func TestReturnWithSnapshotFromAfterTheElection(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		const entries = 50
		c := voterConfig(t, "east1")
		c.TrailingLogs = 10 * entries
		leader, stopLeader := runVoter(t, c)
		leader.ready()
		standby, _ := addMember(t, leader, "west1", "west")
		leader.createNamespaces("kept", standby)
		promoted := promotedFrom(leader.State(), "promoted", 1000)
		standby.Supersede(promoted.Claim())
		standby.retireRaft()
		leader.Supersede(promoted.Claim())
		leader.must(leader.Adopt(FirstSnapshot(promoted), promoted))
		for i := range entries {
			leader.must(leader.createNamespace(fmt.Sprint("before", i)))
		}
		stopLeader()
		var sent atomic.Int64
		c.DialRaft = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := hosttest.DialRaft(ctx, addr)
			return entryCountingConn{conn, &sent}, err
		}
		leader, _ = runVoter(t, c)
		leader.createNamespaces("after", leader)
		leader.must(leader.raft.Snapshot().Error())
		meta, file, err := leader.OpenSnapshot(standby.Joiner())
		leader.must(err)
		leader.must(file.Close())

		standby.must(standby.Adopt(meta, leader.State()))
		leader.createNamespaces("new", standby)
		if sent.Load() > entries/2 {
			t.Errorf("the leader has sent one entry %d times", sent.Load())
		}
	})
}

// unansweredFuture is a call that Raft has queued before its shutdown.
type unansweredFuture struct{ released <-chan struct{} }

func (f unansweredFuture) Error() error {
	<-f.released
	return nil
}

// Such a caller may hold voterMu, which the next attempt to adopt the promoted log needs.
func TestCallEndsAfterRaftIsRetired(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r, promoted := runBeforePromotion(t, new(hookedDisk))
		r.Supersede(promoted.Claim())
		r.retireRaft()
		result := make(chan error, 1)
		go func() {
			result <- r.awaitRaft(t.Context(), func() raft.Future { return unansweredFuture{t.Context().Done()} })
		}()
		r.until("the end of the call", func() bool { return len(result) > 0 })
		if err := <-result; !errors.Is(err, errNotHere) {
			t.Errorf("the call has ended with %v", err)
		}
	})
}

// The promoted region may have replaced the caller's directory, and a final refusal would make the caller exit.
func TestSupersededNodeRefusesNoJoinForGood(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r, promoted := runBeforePromotion(t, new(hookedDisk))
		r.Supersede(promoted.Claim())
		request := r.Joiner()
		request.Incarnation = "replacement"
		request.WireVersion = rpc.WireVersion
		request.FormatVersion = rpc.FormatNewest
		if _, err := r.HandleAddVoter(t.Context(), request); status.Code(err) != codes.Unavailable {
			t.Errorf("the join has ended with %v", err)
		}
	})
}
