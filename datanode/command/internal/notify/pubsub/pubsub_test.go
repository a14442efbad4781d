package pubsub

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func newHub() *Hub {
	node, memory, b, h := new(push.Node), new(atomic.Int64), new(Broker), new(Hub)
	memory.Store(1 << 30)
	node.Init(memory, time.Now)
	b.Init(Config{Pushes: node, Clock: time.Now, RetainFor: time.Hour, FirstRevision: func() uint64 { return 1 }})
	h.Init(b)
	return h
}

// client is a connection with its subscriber.
type client struct {
	Subscriber
	queue        push.Client
	hub          *Hub
	tls, follows bool
}

func (c *client) UsesTLS() bool             { return c.tls }
func (c *client) FollowsPrimary() bool      { return c.follows }
func (c *client) PlacementRevision() uint64 { return 0 }
func (c *client) Rules() *acl.Rules         { return nil }

func (c *client) EventsOnly(Kind, []byte) bool { return false }

func newClient(h *Hub) *client {
	c := &client{hub: h}
	c.Init(c, &c.queue)
	c.queue.OpenQueue(h.Account())
	return c
}

func (c *client) admit(kind Kind, names [][]byte) bool {
	return c.CheckLimitsAndReserve(c.hub, kind, names, false, func(int) family.Error { return "" }) == ""
}

func (c *client) subscribe(t *testing.T, kind Kind, name string) {
	t.Helper()
	if !c.admit(kind, [][]byte{[]byte(name)}) {
		t.Fatalf("%s was not admitted", name)
	}
	c.Subscribe(c.hub, kind, []byte(name))
}

// expect compares the strings of the queued messages with want.
func (c *client) expect(t *testing.T, want string) {
	t.Helper()
	out := family.NewReply(0)
	c.queue.DrainAndPause(out)
	var words []string
	for line := range strings.FieldsSeq(string(out.Bytes())) {
		if line[0] != '$' && line != "*3" && line != "*4" {
			words = append(words, line)
		}
	}
	if got := strings.Join(words, " "); got != want {
		t.Errorf("received %q, want %q", got, want)
	}
}

func message(channel, payload string) *Message {
	return &Message{Channel: []byte(channel), Payload: []byte(payload)}
}

func TestDeliver(t *testing.T) {
	h := newHub()
	plain, other := newClient(h), newClient(h)
	other.tls, other.follows = true, true
	plain.subscribe(t, Channel, "news")
	plain.subscribe(t, Shard, "news")
	other.subscribe(t, Pattern, "n*")

	h.Deliver(message("news", "all"))
	h.Deliver(&Message{Channel: []byte("news"), Payload: []byte("shard"), Shard: true})
	h.Deliver(&Message{Channel: []byte("news"), Payload: []byte("relayed"), Relayed: true, FromPrimary: true})
	h.DeliverFilteredByTLS(message("news", "tls"), true)
	plain.expect(t, "message news all smessage news shard message news relayed")
	other.expect(t, "pmessage n* news all pmessage n* news tls")
	if n := h.broker.Delivered.Load(); n != 5 {
		t.Errorf("%d deliveries were counted, want 5", n)
	}
}

func TestUndoKeepsTheCounts(t *testing.T) {
	h := newHub()
	c := newClient(h)
	c.subscribe(t, Channel, "old")
	c.subscribe(t, Channel, "old")
	c.subscribe(t, Pattern, "new")
	c.Unsubscribe(Channel, []byte("old"))
	c.Undo([]Change{{Pattern, []byte("new"), true}, {Channel, []byte("old"), false}})
	if h.SubscriptionCount() != 1 || h.SubscriberCount() != 1 || h.TopicSubscriberCount(Channel, []byte("old")) != 1 || h.TopicCount(Pattern) != 0 {
		t.Errorf("%d subscriptions of %d subscribers, with the patterns %q", h.SubscriptionCount(), h.SubscriberCount(), h.TopicNames(Pattern))
	}
	c.Reset()
	if c.queue.Close(); !h.Unused() || h.SubscriberCount() != 0 || h.patternBytes != 0 || c.Bytes() != 0 {
		t.Error("something is left after Reset")
	}
}

func TestArriveAtANewPrimary(t *testing.T) {
	h := newHub()
	arrive := func(fromPreviousEpoch bool) (*client, bool) {
		c := newClient(h)
		list := &atollpb.HandoffSubscriptions{Channels: [][]byte{[]byte("news")}, Patterns: [][]byte{[]byte("s*")}}
		return c, c.ResumeSubscriptions(h, Arrival{List: list, Epoch: 7, FromPreviousEpoch: fromPreviousEpoch, Admit: c.admit})
	}
	h.RetainForEpoch(7)
	h.Deliver(message("news", "1"))
	h.Deliver(&Message{Channel: []byte("news"), Payload: []byte("relayed"), Relayed: true})
	h.Deliver(message("weather", "2"))
	h.Deliver(message("sport", "3"))
	c, ok := arrive(true)
	if !ok {
		t.Fatal("a subscriber of the previous primary was refused")
	}
	h.Deliver(message("news", "4"))
	c.expect(t, "message news 1 pmessage s* sport 3 message news 4")

	if _, ok := arrive(false); ok {
		t.Error("a subscriber that has missed a whole epoch was accepted")
	}
	h.Deliver(&Message{Channel: []byte("weather"), Payload: bytes.Repeat([]byte("x"), retainedBytesMax)})
	if _, ok := arrive(true); ok || h.broker.cfg.Pushes.Bytes() != 0 {
		t.Errorf("after too many messages, accepted is %v, and %d bytes stay charged", ok, h.broker.cfg.Pushes.Bytes())
	}
}
