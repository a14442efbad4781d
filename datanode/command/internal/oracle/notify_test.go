package oracle

import (
	"bufio"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"pgregory.net/rapid"
)

// TestOracleOfEvents subscribes to all keyspace events on Atoll and on redis-server while both execute the same random commands. Each
// pipeline must publish the same events in the same order. Expired events depend on when a server deletes the key, so they are compared
// regardless of order.
func TestOracleOfEvents(t *testing.T) {
	dial := compare.RedisDial(t, append(oneNode, "--notify-keyspace-events", everyEvent)...)
	setChecks(t, 1, len(families)*4)
	commands, events := 0, 0
	for _, f := range chosenFamilies(t) {
		t.Run(f.name, func(t *testing.T) {
			l := newListening(t, dial, command.All())
			rapid.Check(t, func(t *rapid.T) { l.check(t, f.gen) })
			commands, events = commands+l.commands, events+l.events
		})
	}
	t.Logf("%d events of %d commands without a difference", events, commands)
}

const everyEvent = "AKEmn"

// TestOracleOfEventsDetectsBugs makes one command at a time work correctly but publish no event. The oracle must notice.
func TestOracleOfEventsDetectsBugs(t *testing.T) {
	sizetest.LongOnly(t)
	dial := compare.RedisDial(t, append(oneNode, "--notify-keyspace-events", everyEvent)...)
	setChecks(t, 0, max(1, len(families)/4))
	silent := func(c *family.Ctx) datatype.Space {
		return datatype.Space{Tx: c.Tx, DB: c.DB, Limits: c.Env.SingleRowLimits(), Buf: new(datatype.Buffers)}
	}
	answer := func(c *family.Ctx, yes bool) {
		if yes {
			c.Out.Int(1)
		} else {
			c.Out.Int(0)
		}
	}
	for name, bug := range map[string]struct {
		family string
		run    func(*family.Ctx)
	}{
		"persist": {"key", func(c *family.Ctx) { answer(c, silent(c).Persist(c.Args[1])) }},
		"scard": {"set", func(c *family.Ctx) { // publishes no keymiss event
			s, err := silent(c).Set(c.Args[1])
			if err != nil {
				c.Fail(err)
				return
			}
			c.Out.Int(s.Len())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			specs := slices.Clone(command.All())
			specs[slices.IndexFunc(specs, func(s family.Spec) bool { return s.Name == name })].Run = bug.run
			if l := newListening(t, dial, specs); !detects(t, l.check, bug.family) {
				t.Errorf("%d commands show no difference", l.commands)
			}
		})
	}
}

// subscriptionChange is an oracle that also compares the keyspace events of both servers.
type subscriptionChange struct {
	oracle
	redis   net.Conn
	reader  *bufio.Reader
	atoll   *command.Session
	events  int
	expired [2][]string
}

func newListening(t *testing.T, dial func() net.Conn, specs []family.Spec) *subscriptionChange {
	b := commandtest.NewWith(t, specs, command.Limits{})
	b.Env.Data.Limits = datatype.LimitsOf(4, 90)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.NotifyEvents = everyEvent })
	l := &subscriptionChange{redis: dial(), atoll: b.Session(t, commandtest.AReadSecret)}
	l.reader = bufio.NewReader(l.redis)
	l.oracle = oracle{redis: compare.NewConn(dial()), atoll: &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}, proto: 2, afterPipeline: l.compare}
	if _, err := l.redis.Write(compare.Encode([]string{"PSUBSCRIBE", "__key*__:*"})); err != nil {
		t.Fatal(err)
	}
	if _, err := compare.Read(l.reader); err != nil {
		t.Fatal(err)
	}
	b.Do(t, l.atoll, "PSUBSCRIBE", "__key*__:*")
	return l
}

func (l *subscriptionChange) check(t *rapid.T, gen func(*rapid.T) []step) {
	l.hear(t) // discards the events of the previous check
	l.expired = [2][]string{}
	l.oracle.check(t, gen)
	if a, b := l.expired[0], l.expired[1]; !slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b))) {
		t.Fatalf("keys that ran out\nredis: %q\natoll: %q", a, b)
	}
}

// compare compares the events that a pipeline has published.
func (l *subscriptionChange) compare(t *rapid.T, batch []step) {
	got := l.hear(t)
	for _, list := range got {
		l.events += len(list)
		sortMisses(list)
	}
	if slices.Equal(got[0], got[1]) {
		return
	}
	var lines []string
	for i := range batch {
		lines = append(lines, strings.Join(batch[i].args, " "))
	}
	t.Fatalf("%q\nredis: %q\natoll: %q", lines, got[0], got[1])
}

// sortMisses sorts each sequence of consecutive keymiss events, because SORT looks up a set's weights in storage order.
func sortMisses(list []string) {
	missed := func(event string) bool { return strings.Contains(event, "keymiss") }
	for len(list) > 0 {
		n := slices.IndexFunc(list, func(event string) bool { return !missed(event) })
		if n < 0 {
			n = len(list)
		}
		slices.Sort(list[:n])
		list = list[min(n+1, len(list)):]
	}
}

// hear returns each server's events since the previous call.
func (l *subscriptionChange) hear(t *rapid.T) (got [2][]string) {
	// OBJECT REFCOUNT makes redis-server delete expired keys.
	var touch [][]string
	for _, k := range keyPool {
		touch = append(touch, []string{"OBJECT", "REFCOUNT", k})
	}
	for _, c := range []compare.Conn{l.oracle.redis, l.oracle.atoll} {
		if _, err := c.Do(touch...); err != nil {
			t.Fatal(err)
		}
	}
	const mark = "that is all"
	if err := l.redis.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := l.redis.Write(compare.Encode([]string{"PING", mark})); err != nil {
		t.Fatal(err)
	}
	got[0] = l.read(t, 0, l.reader, mark)
	got[1] = l.read(t, 1, bufio.NewReader(strings.NewReader(exectest.Pushed(l.atoll)+"*2\r\n$4\r\npong\r\n$"+"11\r\n"+mark+"\r\n")), mark)
	return got
}

func (l *subscriptionChange) read(t *rapid.T, side int, r *bufio.Reader, end string) (list []string) {
	for {
		v, err := compare.Read(r)
		if err != nil {
			t.Fatal(err)
		}
		last := v.List[len(v.List)-1].Text
		if len(v.List) == 2 && last == end {
			return list
		}
		event := v.List[2].Text + " " + last
		if strings.HasSuffix(v.List[2].Text, ":expired") || last == "expired" {
			l.expired[side] = append(l.expired[side], event)
			continue
		}
		list = append(list, event)
	}
}
