package sharding

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestClientsAtAMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) { moveWithClients(t, startGroupsInSync(t, 2, 2)) })
}

// moveWithClients has each kind of client on the source's primary and on its replica while the namespace moves.
func moveWithClients(t *testing.T, groups []*cluster.Group) {
	token := groups[0].CreateNamespace("shop")
	var checks []func(target cluster.Session)
	for i, p := range groups[0].Nodes {
		checks = append(checks, waitingClients(t, p, token, strconv.Itoa(i)))
	}
	cluster.OpenSession(t, groups[0].Primary(), token).Await("INFO clients", "total_blocking_keys:4")

	var load []func()
	for i, p := range groups[0].Nodes {
		for kind, commands := range map[string]string{
			"single": "INCR %s\r\n", "pipeline": strings.Repeat("INCR %[1]s\r\n", 200), "transaction": "MULTI\r\nINCR %s\r\nEXEC\r\n",
			"script": "EVAL \"return redis.call('INCR', KEYS[1])\" 1 %s\r\n",
		} {
			s := cluster.OpenSession(t, p, token)
			s.Expect("SELECT 5", "OK")
			load = append(load, countUp(s, fmt.Sprintf(commands, kind+strconv.Itoa(i))))
		}
	}
	stop := cluster.RepeatEach(t, load...)
	defer stop()
	groups[0].Meta.MoveAndWait("shop", 2)
	target := cluster.OpenSession(t, groups[1].Primary(), token)
	for _, check := range checks {
		check(target)
	}
	watcher := cluster.OpenSession(t, groups[1].Primary(), token)
	watcher.Expect("WATCH k", "OK")
	groups[0].Meta.MoveAndWait("shop", 1)
	watcher.Expect("MULTI", "OK", "EXEC", "(nil)")
}

// TestConnectionsOutlastMoves keeps the same connections through moves among three groups. Their node is in turn the
// owner, the source and neither.
func TestConnectionsOutlastMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1, 1)
		entry, token := groups[0].Nodes[0], groups[0].CreateNamespace("acme")
		channel, pattern := cluster.OpenSession(t, entry, token), cluster.OpenSession(t, groups[2].Nodes[0], token)
		channel.Expect("SUBSCRIBE news", "subscribe")
		pattern.Expect("HELLO 3", "proto", "PSUBSCRIBE n*", "psubscribe")
		blocked, publisher := cluster.OpenSession(t, entry, token), cluster.OpenSession(t, groups[1].Nodes[0], token)
		blocked.SendInline("BLPOP jobs 0\r\n")

		var load []func()
		for kind, commands := range map[string]string{"single": "INCR %s\r\n", "pipeline": strings.Repeat("INCR %[1]s\r\n", 200)} {
			s := cluster.OpenSession(t, entry, token)
			load = append(load, countUp(s, fmt.Sprintf(commands, kind)))
		}
		var received atomic.Int64
		load = append(load, func() { // Both subscribers must get every message once, and in order.
			message := fmt.Sprint("news ", received.Load())
			publisher.Ask("PUBLISH " + message)
			if got := channel.ReadWithin() + "," + pattern.ReadWithin(); got != "message "+message+",pmessage n* "+message {
				t.Errorf("for %q the subscribers got %q", message, got)
			}
			received.Add(1)
		})
		cluster.RepeatEach(t, load...)
		for _, to := range []uint32{2, 3, 1, 3, 2, 1, 2} {
			groups[0].Meta.MoveAndWait("acme", to)
			before := received.Load()
			cluster.WaitFor(t, func() bool { return received.Load() > before+1 || t.Failed() })
		}
		cluster.OpenSession(t, entry, token).Expect("RPUSH jobs one", "1")
		if got := blocked.Next(); got != "jobs one" {
			t.Errorf("the blocked client got %q", got)
		}
	})
}

// A subscriber's connection is in the middle of a message when the session leaves: first the owner, then a remote node.
func TestSlowSubscriberAtAMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		entry, token := groups[0].Nodes[0], groups[0].CreateNamespace("acme")
		subscriber, publisher := cluster.OpenSession(t, entry, token), cluster.OpenSession(t, entry, token)
		subscriber.Expect("SUBSCRIBE news", "subscribe")
		large := strings.Repeat("INCR injected\r\n", 500_000)
		for _, to := range []uint32{2, 1} {
			publisher.SendInline(fmt.Sprintf("*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$%d\r\n%s\r\n", len(large), large))
			publisher.Next()
			groups[0].Meta.MoveAndWait("acme", to)
			publisher.Ask("PUBLISH news small")
			publisher.Expect("PING", "PONG")
			if got := subscriber.ReadWithin() + "," + subscriber.ReadWithin(); got != "message news "+large+",message news small" {
				t.Fatalf("after the move to group %d, the subscriber got %d bytes: %.100q", to, len(got), got)
			}
		}
		publisher.Expect("EXISTS injected", "0")
	})
}

// A blocked command's timeout doesn't start again in the new group, so it ends although the namespace keeps moving.
func TestBlockedCommandTimesOutDuringMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		s := cluster.OpenSession(t, groups[0].Nodes[0], groups[0].CreateNamespace("acme"))
		began := time.Now()
		s.SendInline("BLPOP jobs 3\r\n")
		reply := make(chan string, 1)
		go func() { reply <- s.ReadWithin() }()
		for to := uint32(2); len(reply) == 0; to = 3 - to {
			groups[0].Meta.MoveAndWait("acme", to)
		}
		if got := <-reply; got != "(nil)" || time.Since(began) > 5*time.Second {
			t.Errorf("BLPOP got %q after %v", got, time.Since(began))
		}
	})
}

// countUp returns a step that sends commands which increment one counter. Every increment must return the next number.
func countUp(s cluster.Session, commands string) func() {
	n := 0
	return func() {
		if len(commands) > 1000 { // The short requests are cheap enough to be in flight all the time.
			cluster.Pace()
		}
		s.SendInline(commands)
		for range strings.Count(commands, "\n") {
			words, err := s.Reply()
			if err == nil && (words[0] == "OK" || words[0] == "QUEUED") {
				continue
			}
			n++
			if err != nil || words[0] != strconv.Itoa(n) {
				s.T.Errorf("%.40q: increment %d got %q, %v", commands, n, words, err)
				return
			}
		}
	}
}

// waitingClients opens connections that are in the middle of something. The result checks them after a move.
func waitingClients(t *testing.T, p *cluster.Process, token, suffix string) func(target cluster.Session) {
	open := func(pairs ...string) cluster.Session {
		s := cluster.OpenSession(t, p, token)
		s.Expect(pairs...)
		return s
	}
	idle := open("SELECT 2", "OK", "CLIENT SETNAME idle", "OK", "SET k two", "OK")
	multi, watch := open("MULTI", "OK", "SET lost 1", "QUEUED"), open("WATCH k", "OK")
	closed := []cluster.Session{open("SUBSCRIBE +switch-master", "subscribe"), open("HELLO 3", "proto", "CLIENT TRACKING ON", "OK"), open("MONITOR", "OK")}
	pop, read := open(), open("XADD stream"+suffix+" 1-1 f old", "1-1")
	pop.SendInline("BLPOP jobs" + suffix + " 0\r\nPING\r\n")
	read.SendInline("XREAD BLOCK 0 STREAMS stream" + suffix + " $\r\n")
	return func(target cluster.Session) {
		target.Expect("RPUSH jobs"+suffix+" one", "1", "XADD stream"+suffix+" 2-1 f new", "2-1")
		if got := pop.Next() + "," + pop.Next() + "," + read.Next(); got != "jobs"+suffix+" one,PONG,stream"+suffix+" 2-1 f new" {
			t.Errorf("the blocked clients got %q", got)
		}
		for _, s := range closed {
			if _, err := io.Copy(io.Discard, s.Reader); errors.Is(err, os.ErrDeadlineExceeded) { // A monitor first gets the load's commands.
				t.Error("a connection that receives messages is still open")
			}
		}
		idle.Expect("GET k", "two", "CLIENT GETNAME", "idle", "INFO namespace", "connection_proxies:1")
		multi.Expect("SET lost 2", "QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: TRYAGAIN", "EXISTS lost", "0")
		watch.Expect("MULTI", "OK", "SET lost 3", "QUEUED", "EXEC", "(nil)", "MULTI", "OK", "EXISTS lost", "QUEUED", "EXEC", "0")
	}
}
