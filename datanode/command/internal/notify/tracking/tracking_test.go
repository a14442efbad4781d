package tracking

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// fixture is a node with one namespace. A connection's ID is its position in conns, plus one.
type fixture struct {
	node    Node
	ns      Namespace
	account push.Account
	conns   []*conn
}

func newFixture() *fixture {
	f, pushes, memory := new(fixture), new(push.Node), new(atomic.Int64)
	memory.Store(1 << 30)
	pushes.Init(memory, time.Now)
	f.account.Init(pushes)
	f.node.Init(Config{Memory: memory, DeferMax: time.Hour, Client: func(id int64) *Client { return &f.conns[id-1].Client }})
	f.ns.Init(&f.node, 1, &f.account, func(int) {})
	return f
}

// conn is a RESP3 connection.
type conn struct {
	Client
	queue     push.Client
	ns        *Namespace
	namespace uint64
}

func (c *conn) NamespaceID() uint64 { return c.namespace }
func (c *conn) Subscribed() bool    { return false }
func (c *conn) Close()              {}
func (c *conn) Closed() bool        { return false }

func (f *fixture) connect(mode *Mode) *conn {
	c := &conn{ns: &f.ns, namespace: 1}
	c.queue.Init(c)
	c.queue.SetProto(3)
	c.queue.OpenQueue(&f.account)
	c.Init(c, &c.queue)
	c.SetMode(&f.ns, mode)
	f.conns = append(f.conns, c)
	return c
}

func (c *conn) read(key string) {
	ch := Changes{of: c.ns}
	ch.EndCommand(&c.Client, &Command{Args: [][]byte{[]byte(key)}, Read: []int{0}})
}

func (c *conn) write(key string) {
	ch := Changes{of: c.ns}
	ch.add([]byte(key), store.Written)
	ch.EndCommand(&c.Client, &Command{Writes: true})
}

// apply reports a change as a replica does when it applies the log entry at index.
func (f *fixture) apply(index uint64, key string) {
	ch := Changes{index: index}
	ch.add([]byte(key), store.Written)
	f.ns.invalidateChanges(&ch, nil)
}

// expect compares the keys in the queued invalidations with want, in which _ stands for all keys.
func (c *conn) expect(t *testing.T, want string) {
	t.Helper()
	out := family.NewReply(0)
	c.queue.DrainAndPause(out)
	var words []string
	for line := range strings.FieldsSeq(string(out.Bytes())) {
		if !strings.ContainsAny(line, "$*>") && line != "invalidate" {
			words = append(words, line)
		}
	}
	if got := strings.Join(words, " "); got != want {
		t.Errorf("received %q, want %q", got, want)
	}
}

func TestModes(t *testing.T) {
	f := newFixture()
	plain, noLoop, optIn := f.connect(&Mode{}), f.connect(&Mode{NoLoop: true}), f.connect(&Mode{OptIn: true})
	broadcast := f.connect(&Mode{Broadcast: true, Prefixes: []string{"b"}})
	for _, c := range f.conns {
		c.read("a")
	}
	noLoop.write("a")
	noLoop.expect(t, "")
	plain.write("a")
	plain.write("b1")
	plain.expect(t, "a")
	noLoop.expect(t, "a")
	optIn.expect(t, "")
	broadcast.expect(t, "b1")

	plain.read("c")
	for _, c := range f.conns {
		c.Reset()
	}
	if got := f.node.Stats(); got != (NodeStats{Sent: 3}) || f.ns.PrefixCount() != 0 {
		t.Errorf("after all clients have left, the totals are %+v", got)
	}
}

func TestRedirectStaysInItsNamespace(t *testing.T) {
	f := newFixture()
	target, c := f.connect(nil), f.connect(&Mode{Redirect: 1})
	c.read("a")
	c.write("a")
	target.expect(t, "a")
	target.namespace = 2
	c.read("a")
	c.write("a")
	target.expect(t, "")
	c.expect(t, "tracking-redir-broken :1")
}

func TestEvictionAndNewStoreInvalidate(t *testing.T) {
	f := newFixture()
	f.node.KeysMax.Store(2)
	c := f.connect(&Mode{})
	for _, key := range []string{"a", "b", "c"} {
		c.read(key)
	}
	if f.ns.KeyCount() != 2 || c.queue.Len() != 1 {
		t.Errorf("%d keys are tracked, and %d were invalidated", f.ns.KeyCount(), c.queue.Len())
	}
	c.queue.DiscardQueued()
	next := new(store.Store)
	f.node.InvalidateIfStoreReplaced(next)
	f.node.InvalidateIfStoreReplaced(next)
	c.expect(t, "_")
}

// TestCallOvertakenByTheLog: a replica applies changes before the reply of a forwarded command arrives.
func TestCallOvertakenByTheLog(t *testing.T) {
	f := newFixture()
	c := f.connect(&Mode{NoLoop: true})
	c.read("own")
	call := c.BeginForwardedCall(CallOptions{Reads: true, Applied: func(_, _ uint64) bool { return true }})
	f.apply(4, "before")
	f.apply(5, "own")
	f.apply(6, "after")
	keys := &atollpb.KeyReport{Index: 5, Read: [][]byte{[]byte("before"), []byte("after")}, Written: [][]byte{[]byte("own")}}
	call.RecordReply(&atollpb.ForwardOutcome{Keys: keys}, 1, 5, true)
	out := family.NewReply(0)
	if call.BeforeReply(out, 0, false, false); out.Len() != 0 {
		t.Errorf("the client's own write has invalidated %q", out.Bytes())
	}
	call.AfterReply()
	if call.recent.counterFor([]byte("before")).Load() > 5 { // A hash collision, which may invalidate more.
		c.expect(t, "before after")
	} else {
		c.expect(t, "after")
	}
	f.apply(7, "own")
	c.expect(t, "own")
}
