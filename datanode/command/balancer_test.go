package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// A store that has stopped for a successor, or has not begun its epoch, checks no lease. It may be stale although the view
// names this node as the primary.
func TestP12NoReadWithoutThePrimaryRole(t *testing.T) {
	for _, role := range []store.Role{store.Quiesced, store.Replica} {
		bubbletest.Run(t, func(t *testing.T) {
			h := hold(t)
			open := func() *command.Session {
				s := h.old.Session(t, "")
				s.AllowHandoff()
				s.FollowPrimary()
				expect(t, h.old, s, "AUTH "+commandtest.AWriteSecret, "+OK", "SET k v", "+OK")
				return s
			}
			resumed, refused, routed := open(), open(), open()

			h.old.Node.Data.Stop(role)
			batcher := h.old.Executor.NewJoint()
			batcher.Begin()
			if batcher.Offer(resumed, []redcon.Command{{Args: [][]byte{[]byte("GET"), []byte("k")}}}) != command.Refused {
				t.Error("a read has joined a shared batch")
			}
			batcher.End()
			reply := h.say(resumed, words("GET k")...)
			if !resumed.Waiting() {
				t.Error("the read doesn't wait")
			}
			h.old.Node.Data.Resume()
			if got := reply(); got != "$1\r\nv\r\n" {
				t.Errorf("after the store has resumed: %q", got)
			}

			time.Sleep(time.Minute)
			h.old.Node.Data.Stop(role)
			if got := h.old.Do(t, refused, "GET", "k"); !strings.HasPrefix(got, "-TRYAGAIN ") {
				t.Errorf("after the timeout: %q", got)
			}

			time.Sleep(time.Minute)
			reply = h.say(routed, words("GET k")...)
			h.hand()
			if got, handoff := reply(), routed.TakeHandoff(); got != "" || handoff == nil || len(handoff.Commands) != 1 {
				t.Errorf("with another primary: %q, %+v", got, handoff)
			}
		})
	}
}
