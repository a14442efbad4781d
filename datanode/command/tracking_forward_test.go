package command_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
)

// trackedPair is a primary and a replica whose log the test ships, with a tracking session on the replica.
type trackedPair struct {
	t                *testing.T
	primary, replica *commandtest.Bench
	writer, session  *command.Session
	// inTransit runs between the execution of a forwarded command and the arrival of its reply.
	inTransit func(*command.ForwardReply)
}

func newTrackedPair(t *testing.T, tracking string) *trackedPair {
	primary, replica, forwarder := exectest.NewForwardingPair(t)
	replica.Node.Data.StopWrites(store.Replica)
	p := &trackedPair{
		t: t, primary: primary, replica: replica,
		writer: primary.Session(t, commandtest.AWriteSecret), session: replica.Session(t, commandtest.AWriteSecret),
	}
	replica.Node.OnForward = func(s command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
		for _, args := range calls {
			r := forwarder.Execute(s, args)
			p.inTransit(&r)
			reply(r)
		}
		return nil
	}
	exectest.Expect(t, replica, p.session, "HELLO 3", "%", "CLIENT TRACKING "+tracking, "+OK")
	p.write("MSET a 0 b 0")
	exectest.Pushed(p.session)
	return p
}

// write executes another client's command on the primary, and applies the log on the replica.
func (p *trackedPair) write(line string) {
	p.t.Helper()
	p.primary.Do(p.t, p.writer, strings.Fields(line)...)
	p.ship()
}

func (p *trackedPair) ship() {
	p.t.Helper()
	exectest.ShipLog(p.t, p.primary.Node.Data, p.replica.Node.Data)
}

// do returns everything that the session receives for a command. An invalidation is shown as !key, or as !all for the whole cache.
func (p *trackedPair) do(line string) string {
	p.t.Helper()
	return strings.NewReplacer(
		">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\n", "!", ">2\r\n$10\r\ninvalidate\r\n_", "!all", "$1\r\n", "", "\r\n", " ",
	).Replace(p.replica.Do(p.t, p.session, strings.Fields(line)...) + exectest.Pushed(p.session))
}

const getA = "EVAL return(redis.call('GET',KEYS[1])) 1 a"

// TestTrackingRacesWithTheLog: the reply to a forwarded command and the log entries can reach a replica in any order.
func TestTrackingRacesWithTheLog(t *testing.T) {
	many := []byte("EVAL redis.call('EXISTS',unpack(KEYS))return(0) 20")
	for i := range 20 {
		many = fmt.Append(many, " ", i, strings.Repeat("k", 60_000))
	}
	for _, tt := range []struct {
		name, tracking, before, command string
		inTransit                       func(*trackedPair, *command.ForwardReply)
		want, afterSetA                 string
	}{
		{"the key changes before the reply arrives", "ON", "", getA, func(p *trackedPair, _ *command.ForwardReply) { p.write("SET a 1") }, "0 !a ", "!a "},
		{"another key changes", "ON", "", getA, func(p *trackedPair, _ *command.ForwardReply) { p.write("SET b 1") }, "0 ", "!a "},
		{"everything changes", "ON", "", getA, func(p *trackedPair, _ *command.ForwardReply) { p.write("FLUSHALL") }, "!all 0 !a ", "!a "},
		{"the reply shows a newer value than the cached one", "ON", "SET a 1", getA, func(p *trackedPair, _ *command.ForwardReply) { p.ship() }, "!a 1 ", "!a "},
		{"the replica doesn't catch up", "ON", "SET b 1", getA, func(*trackedPair, *command.ForwardReply) {}, "0 !a ", "!a "},
		{"a failover has come between", "ON", "", getA, func(_ *trackedPair, r *command.ForwardReply) { r.Epoch-- }, "0 !a ", "!a "},
		{"the primary runs an earlier release", "ON", "", getA, func(_ *trackedPair, r *command.ForwardReply) { r.Outcome = nil }, "0 !all ", ""},
		{"and a write reads nothing", "ON", "", "SET b 1", func(_ *trackedPair, r *command.ForwardReply) { r.Outcome = nil }, "+OK ", ""},
		{"too many keys", "ON", "", string(many), func(*trackedPair, *command.ForwardReply) {}, ":0 !all ", ""},
		{"an own write is applied first", "ON NOLOOP", "PING", "SET a 1", func(p *trackedPair, _ *command.ForwardReply) { p.ship() }, "+OK ", "!a "},
		{"and another client's behind it", "ON NOLOOP", "PING", "SET a 1", func(p *trackedPair, _ *command.ForwardReply) { p.write("SET a 2") }, "!a +OK ", "!a "},
		{"likewise by prefix", "ON NOLOOP BCAST", "", "SET a 1", func(p *trackedPair, _ *command.ForwardReply) { p.write("SET b 2") }, "!b +OK ", "!a "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := newTrackedPair(t, tt.tracking)
			p.inTransit = func(r *command.ForwardReply) { tt.inTransit(p, r) }
			if tt.before != "" { // the client has cached the key, and the replica lacks this command's entry
				p.do("GET a")
				p.primary.Do(t, p.writer, strings.Fields(tt.before)...)
			}
			if got := p.do(tt.command); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			p.write("SET a 9")
			if got := p.do("PING"); got != tt.afterSetA+"+PONG " {
				t.Errorf("after the next write of the key: got %q, want %q", got, tt.afterSetA)
			}
		})
	}
}

// TestOwnWriteInvalidatesBeforeItsReply: on a replica, a client can't read from its cache what it has just overwritten.
func TestOwnWriteInvalidatesBeforeItsReply(t *testing.T) {
	for _, tracking := range []string{"ON", "ON OPTOUT", "ON BCAST"} {
		for _, write := range [][]string{{"DEL a"}, {"EVAL return(redis.call('DEL','a')) 0"}, {"MULTI", "DEL a", "EXEC"}} {
			for _, want := range []string{"!a ", "!all "} {
				primary, replica := laggingPair(t)
				p := &trackedPair{t: t, primary: primary, replica: replica, session: replica.Session(t, commandtest.AWriteSecret)}
				exectest.Expect(t, replica, p.session, "SET a 0", "+OK", "GET a", "$1", "HELLO 3", "%", "CLIENT TRACKING "+tracking, "+OK", "GET a", "$1")
				if want == "!all " {
					replica.Node.OnWaitApplied = func(uint64) error { return context.DeadlineExceeded }
				}
				got := ""
				for _, line := range write {
					got = p.do(line)
				}
				if !strings.HasPrefix(got, want) || !strings.HasSuffix(got, ":1 ") {
					t.Errorf("%s, %v: got %q, want %q before the reply", tracking, write, got, want)
				}
			}
		}
	}
}

// TestRestartedBatchKeepsInvalidations: when a script makes its batch restart, the invalidations among the discarded replies aren't lost.
func TestRestartedBatchKeepsInvalidations(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "MGET a b", "*2")
	got := b.Pipeline(t, s, []string{"SET", "a", "1"}, []string{"PING"}, []string{"EVAL", "return redis.call('EXISTS', 'undeclared')", "0"}) + exectest.Pushed(s)
	if want := ">2\r\n$10\r\ninvalidate\r\n" + exectest.Frame("*", "a") + "+OK\r\n+PONG\r\n:0\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestLongTrackedKeysAreBounded: a long key evicts enough short keys to keep the tracking table within its memory bound.
func TestLongTrackedKeysAreBounded(t *testing.T) {
	b := commandtest.New(t)
	const memory = 8 << 20
	b.Executor.ConnLimits().MemoryBytes.Store(memory)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "CLIENT TRACKING ON", "+OK")
	short := []string{"EXISTS"}
	for i := range 8000 {
		short = append(short, fmt.Sprint(i))
	}
	b.Do(t, s, short...)
	for i := range 40 {
		b.Do(t, s, "EXISTS", fmt.Sprint(i, strings.Repeat("x", 60_000)))
		if held := b.Registry.PushAndTrackingBytes(); held > memory/8+1000 {
			t.Fatalf("the table holds %d bytes after %d long names, its bound is %d", held, i+1, memory/8)
		}
	}
}

// TestRedirectEndsWithMessagesWaiting: invalidations that will never be sent count as a broken redirection.
func TestRedirectEndsWithMessagesWaiting(t *testing.T) {
	b := commandtest.New(t)
	s, target := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, target, "SUBSCRIBE __redis__:invalidate", "*3")
	exectest.Expect(t, b, s, "HELLO 3", "%", fmt.Sprint("CLIENT TRACKING ON REDIRECT ", target.ID), "+OK", "GET k", "_", "SET k 1", "+OK")
	b.Executor.BeginClose(target)
	if got, want := exectest.Pushed(s), exectest.Frame(">", "tracking-redir-broken", int(target.ID)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
