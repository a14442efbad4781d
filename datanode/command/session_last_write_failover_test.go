package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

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
func TestReadDuringAPromotion(t *testing.T) {
	_, replica := laggingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, s, "SET k v", "+OK")
	replica.Node.SetReplica(false)
	exectest.Expect(t, replica, s, "GET k", "$1\r\nv")
}
