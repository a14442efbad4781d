package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// moveHere takes namespace A to group 2 and back. It returns the move that took it there.
func moveHere(t *testing.T, b *commandtest.Bench) (away uint64) {
	t.Helper()
	setPlacement(t, b, commandtest.AID, nil)
	away = b.Node.Views.Revision() + 1
	setPlacement(t, b, commandtest.AID, &atollpb.Placement{Owner: 2, PlacedBy: away})
	setPlacement(t, b, commandtest.AID, &atollpb.Placement{Owner: 1, PlacedBy: away + 1, Past: []*atollpb.PastOwner{{Group: 2, PlacedBy: away}}})
	return away
}

// A subscriber that follows its namespace gets every message since the switch, or is refused.
func TestSubscriberArrivesAfterMessages(t *testing.T) {
	const replayed = "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n1\r\n*4\r\n$8\r\npmessage\r\n$2\r\np*\r\n$2\r\npq\r\n$1\r\n2\r\n*3\r\n$8\r\nsmessage\r\n$1\r\ns\r\n$1\r\n3\r\n"
	for _, name := range []string{"in time", "late", "too many messages", "missed a placement"} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: 10 * time.Second})
				b.Executor.ConnLimits().MemoryBytes.Store(1 << 30)
				list := &atollpb.HandoffSubscriptions{
					Channels: [][]byte{[]byte("c")}, Patterns: [][]byte{[]byte("p*")}, ShardChannels: [][]byte{[]byte("s")}, PlacedBy: moveHere(t, b),
				}
				publisher := b.Session(t, commandtest.AWriteSecret)
				for _, line := range []string{"PUBLISH c 1", "PUBLISH s other", "PUBLISH pq 2", "SPUBLISH c other", "SPUBLISH s 3"} {
					exectest.Expect(t, b, publisher, line, ":0")
				}
				switch name {
				case "late":
					b.Executor.HandleNamespaceMoves(b.Node.Views.Current(), nil, true)
					time.Sleep(11 * time.Second) // The clock is fake.
					b.Executor.HandleNamespaceMoves(b.Node.Views.Current(), nil, true)
				case "too many messages":
					b.Do(t, publisher, "PUBLISH", "other", strings.Repeat("x", 8<<20))
				case "missed a placement":
					list.PlacedBy--
				}
				s := b.Session(t, "")
				err := b.Executor.ResumeAfterHandoff(s, b.Node.Views.Current(), &atollpb.HandoffSession{
					TokenId: "t-a-rw", TokenHash: commandtest.Hash(commandtest.AWriteSecret), Protocol: 2, Subscriptions: list,
				})
				s.DrainPushesToReply()
				if got := string(s.Out.Bytes()); name == "in time" && (err != nil || got != replayed) || name != "in time" && err == nil {
					t.Errorf("got %q, %v", got, err)
				}
				if dropped := name == "late" || name == "too many messages"; dropped != (b.Registry.PushQueueBytes() == 0) {
					t.Errorf("%d bytes of messages are counted", b.Registry.PushQueueBytes())
				}
			})
		})
	}
}

func TestPublishWaitsAtASeal(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		setPlacement(t, b, commandtest.AID, &atollpb.Placement{Move: &atollpb.Move{Id: 101, Target: 2}})
		if err := b.Node.Data.SetCopyState(commandtest.AID, 101, placement.Copy{}, placement.Copy{SealedBy: 101, History: "h"}); err != nil {
			t.Fatal(err)
		}
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "PUBLISH c m", "-TRYAGAIN")
	})
}

func TestReturningNamespaceForgetsScriptsAndPause(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	sha := strings.Fields(b.Do(t, s, "SCRIPT", "LOAD", "return 1"))[1]
	exectest.Expect(t, b, s, "CLIENT PAUSE 100000000 ALL", "+OK")
	b.Registry.Remove(s)
	moveHere(t, b)
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SCRIPT EXISTS "+sha, "*1\r\n:0")
}
