package forward

import (
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// twoStreams gives the primary room for two write streams.
var twoStreams = pairOptions{primary: resp.Limits{MaxClients: 1}}

// An error or an orderly end makes the replica send its unanswered writes again, so only the stream's own goroutine may send them (P8).
func TestEvictorBreaksWriteStream(t *testing.T) {
	runPair(t, pairOptions{}, func(p *pair) {
		session := &atollpb.HandoffSession{TokenId: "t-a-rw", Forwarded: &atollpb.ForwardedWrites{NamespaceId: commandtest.AID}}
		stream, _, err := p.replica.handoffs.OpenWriteStream(p.t.Context(), p.replica.Node.Views.Current(), p.primary.id, session)
		p.must(err)
		defer stream.Close()
		_, err = io.WriteString(stream, setCommand("k", 1<<20)[:1<<19])
		p.must(err)
		time.Sleep(time.Second)
		p.primary.Executor.ConnLimits().MemoryBytes.Store(64 << 10) // The periodic check evicts the stream.
		if got, err := io.ReadAll(stream); len(got) > 0 || err == nil {
			p.t.Errorf("the evictor has sent %q, and the stream has ended with %v", got, err)
		}
	})
}

// A routed session has no other way to its shard.
func TestWriteStreamsLeaveRoomForRoutedSessions(t *testing.T) {
	runPair(t, twoStreams, func(p *pair) {
		clients := []*pairClient{p.dial(p.replica), p.dial(p.replica)}
		for _, c := range clients {
			c.expect("INCR n", ":")
		}
		session := &atollpb.HandoffSession{TokenId: "t-a-rw", TokenHash: commandtest.Hash(commandtest.AWriteSecret), Routed: &atollpb.RouteOrigin{}}
		for range 2 {
			routed, err := p.replica.handoffs.OpenRoute(p.t.Context(), p.replica.Node.Views.Current(), p.primary.id, session)
			p.must(err)
			defer routed.Close()
		}
		for _, c := range clients {
			c.expect("INCR n", ":")
		}
		if n := p.openings.Load(); n != 2 {
			p.t.Errorf("two clients have opened %d streams", n)
		}
	})
}

func TestFullPrimaryIsNotAskedForEveryWrite(t *testing.T) {
	runPair(t, twoStreams, func(p *pair) {
		for range 10 {
			p.dial(p.replica).expect("INCR n", ":")
		}
		if n := p.openings.Load(); n != 3 {
			p.t.Errorf("the replica has asked for %d streams, want 3", n)
		}
		admin := p.primary.Session(p.t, commandtest.AdminSecret)
		defer p.primary.Registry.Remove(admin)
		_, count, _ := strings.Cut(p.primary.Do(p.t, admin, "INFO", "everything"), "write_streams_received:")
		if !strings.HasPrefix(count, "2\r\n") {
			p.t.Errorf("the primary has counted %.3q streams, want 2", count)
		}
	})
}

func TestWriteStreamEndsWithItsToken(t *testing.T) {
	for name, line := range map[string]string{"reset": "RESET", "namespace": "AUTH " + commandtest.BWriteSecret, "token": "AUTH " + commandtest.AReadSecret} {
		t.Run(name, func(t *testing.T) {
			runPair(t, twoStreams, func(p *pair) {
				p.dial(p.replica).expect("INCR n", ":1")
				p.dial(p.replica).expect("INCR n\r\n"+line, ":2", "+")
				time.Sleep(time.Second)
				p.dial(p.replica).expect("INCR n", ":3")
				if p.singleCalls.Load() != 0 {
					p.t.Error("the former token's stream is still open")
				}
			})
		})
	}
}

// The client's own connection stays open, so its write must wait for the next primary.
func TestStoppingPrimaryRefusesWaitingWrites(t *testing.T) {
	sleep := family.Spec{Name: "sleep", Arity: 2, Scope: family.ScopeTenant, Group: "server", Since: "none", Summary: "Sleeps.", Run: func(c *family.Ctx) {
		d, _ := time.ParseDuration(string(c.Args[len(c.Args)-1]))
		time.Sleep(d)
		c.Out.OK()
	}}
	forEachStage(t, pairOptions{extraCommands: []family.Spec{sleep}}, func(p *pair, c *pairClient) {
		scripter := p.primary.Session(p.t, commandtest.AWriteSecret)
		defer p.primary.Registry.Remove(scripter)
		var script sync.WaitGroup
		defer script.Wait()
		script.Go(func() {
			const source = "redis.call('SLEEP', '10ms') for i=1,1e6 do end return redis.call('SLEEP', '4s')" // The loop notices the time.
			if got := p.primary.Do(p.t, scripter, "EVAL", source, "1", "k"); got != "+OK\r\n" {
				p.t.Errorf("the script has returned %q", got)
			}
		})
		time.Sleep(time.Second)
		c.send("SET k v")
		time.Sleep(500 * time.Millisecond)
		p.primary.stop()
		if got := c.next(); !strings.HasPrefix(got, noPrimary) {
			p.t.Errorf("got %q, want the reply of a write that has waited for a primary", got)
		}
	})
}
