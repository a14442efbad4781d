package integration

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
	"github.com/atolldb/atoll/internal/sizetest"
)

func TestClientsAtAMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) { moveWithClients(t, startGroupsInSync(t, 2, 2)) })
}

// moveWithClients has each kind of client on the source's primary and on its replica while the namespace moves.
func moveWithClients(t *testing.T, groups []*cluster.Group) {
	token := groups[0].CreateNamespace("shop")
	var checks []func(target rawSession)
	for i, p := range groups[0].Nodes {
		checks = append(checks, waitingClients(t, p, token, strconv.Itoa(i)))
	}
	openSession(t, groups[0].Primary(), token).await("INFO clients", "total_blocking_keys:4")

	var load []func()
	for i, p := range groups[0].Nodes {
		for kind, commands := range map[string]string{
			"single": "INCR %s\r\n", "pipeline": strings.Repeat("INCR %[1]s\r\n", 200), "transaction": "MULTI\r\nINCR %s\r\nEXEC\r\n",
			"script": "EVAL \"return redis.call('INCR', KEYS[1])\" 1 %s\r\n",
		} {
			s := openSession(t, p, token)
			s.expect("SELECT 5", "OK")
			load = append(load, countUp(s, fmt.Sprintf(commands, kind+strconv.Itoa(i))))
		}
	}
	stop := repeatEach(t, load...)
	defer stop()
	moveAndWait(groups[0].Meta, "shop", 2)
	target := openSession(t, groups[1].Primary(), token)
	for _, check := range checks {
		check(target)
	}
	watcher := openSession(t, groups[1].Primary(), token)
	watcher.expect("WATCH k", "OK")
	moveAndWait(groups[0].Meta, "shop", 1)
	watcher.expect("MULTI", "OK", "EXEC", "(nil)")
}

// TestConnectionsOutlastMoves keeps the same connections through moves among three groups. Their node is in turn the
// owner, the source and neither.
func TestConnectionsOutlastMoves(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1, 1)
		entry, token := groups[0].Nodes[0], groups[0].CreateNamespace("acme")
		channel, pattern := openSession(t, entry, token), openSession(t, groups[2].Nodes[0], token)
		channel.expect("SUBSCRIBE news", "subscribe")
		pattern.expect("HELLO 3", "proto", "PSUBSCRIBE n*", "psubscribe")
		blocked, publisher := openSession(t, entry, token), openSession(t, groups[1].Nodes[0], token)
		blocked.send("BLPOP jobs 0\r\n")

		var load []func()
		for kind, commands := range map[string]string{"single": "INCR %s\r\n", "pipeline": strings.Repeat("INCR %[1]s\r\n", 200)} {
			s := openSession(t, entry, token)
			load = append(load, countUp(s, fmt.Sprintf(commands, kind)))
		}
		var received atomic.Int64
		load = append(load, func() { // Both subscribers must get every message once, and in order.
			message := fmt.Sprint("news ", received.Load())
			publisher.ask("PUBLISH " + message)
			if got := channel.readWithin() + "," + pattern.readWithin(); got != "message "+message+",pmessage n* "+message {
				t.Errorf("for %q the subscribers got %q", message, got)
			}
			received.Add(1)
		})
		repeatEach(t, load...)
		for _, to := range []uint32{2, 3, 1, 3, 2, 1, 2} {
			moveAndWait(groups[0].Meta, "acme", to)
			before := received.Load()
			cluster.WaitFor(t, func() bool { return received.Load() > before+1 || t.Failed() })
		}
		openSession(t, entry, token).expect("RPUSH jobs one", "1")
		if got := blocked.read(); got != "jobs one" {
			t.Errorf("the blocked client got %q", got)
		}
	})
}

// A subscriber's connection is in the middle of a message when the session leaves: first the owner, then a remote node.
func TestSlowSubscriberAtAMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		entry, token := groups[0].Nodes[0], groups[0].CreateNamespace("acme")
		subscriber, publisher := openSession(t, entry, token), openSession(t, entry, token)
		subscriber.expect("SUBSCRIBE news", "subscribe")
		large := strings.Repeat("INCR injected\r\n", 500_000)
		for _, to := range []uint32{2, 1} {
			publisher.send(fmt.Sprintf("*3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$%d\r\n%s\r\n", len(large), large))
			publisher.read()
			moveAndWait(groups[0].Meta, "acme", to)
			publisher.ask("PUBLISH news small")
			publisher.expect("PING", "PONG")
			if got := subscriber.readWithin() + "," + subscriber.readWithin(); got != "message news "+large+",message news small" {
				t.Fatalf("after the move to group %d, the subscriber got %d bytes: %.100q", to, len(got), got)
			}
		}
		publisher.expect("EXISTS injected", "0")
	})
}

// A blocked command's timeout doesn't start again in the new group, so it ends although the namespace keeps moving.
func TestBlockedCommandTimesOutDuringMoves(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		s := openSession(t, groups[0].Nodes[0], groups[0].CreateNamespace("acme"))
		began := time.Now()
		s.send("BLPOP jobs 3\r\n")
		reply := make(chan string, 1)
		go func() { reply <- s.readWithin() }()
		for to := uint32(2); len(reply) == 0; to = 3 - to {
			moveAndWait(groups[0].Meta, "acme", to)
		}
		if got := <-reply; got != "(nil)" || time.Since(began) > 5*time.Second {
			t.Errorf("BLPOP got %q after %v", got, time.Since(began))
		}
	})
}

// readWithin is read with a new deadline. It returns the text of an error instead of ending the test.
func (s rawSession) readWithin() string {
	_ = s.Conn.SetDeadline(time.Now().Add(cluster.ReadyWait))
	words, err := s.Reply()
	if err != nil {
		return err.Error()
	}
	return strings.Join(words, " ")
}

// countUp returns a step that sends commands which increment one counter. Every increment must return the next number.
func countUp(s rawSession, commands string) func() {
	n := 0
	return func() {
		if len(commands) > 1000 { // The short requests are cheap enough to be in flight all the time.
			cluster.Pace()
		}
		s.send(commands)
		for range strings.Count(commands, "\n") {
			words, err := s.Reply()
			if err == nil && (words[0] == "OK" || words[0] == "QUEUED") {
				continue
			}
			n++
			if err != nil || words[0] != strconv.Itoa(n) {
				s.t.Errorf("%.40q: increment %d got %q, %v", commands, n, words, err)
				return
			}
		}
	}
}

// waitingClients opens connections that are in the middle of something. The result checks them after a move.
func waitingClients(t *testing.T, p *cluster.Process, token, suffix string) func(target rawSession) {
	open := func(pairs ...string) rawSession {
		s := openSession(t, p, token)
		s.expect(pairs...)
		return s
	}
	idle := open("SELECT 2", "OK", "CLIENT SETNAME idle", "OK", "SET k two", "OK")
	multi, watch := open("MULTI", "OK", "SET lost 1", "QUEUED"), open("WATCH k", "OK")
	closed := []rawSession{open("SUBSCRIBE +switch-master", "subscribe"), open("HELLO 3", "proto", "CLIENT TRACKING ON", "OK"), open("MONITOR", "OK")}
	pop, read := open(), open("XADD stream"+suffix+" 1-1 f old", "1-1")
	pop.send("BLPOP jobs" + suffix + " 0\r\nPING\r\n")
	read.send("XREAD BLOCK 0 STREAMS stream" + suffix + " $\r\n")
	return func(target rawSession) {
		target.expect("RPUSH jobs"+suffix+" one", "1", "XADD stream"+suffix+" 2-1 f new", "2-1")
		if got := pop.read() + "," + pop.read() + "," + read.read(); got != "jobs"+suffix+" one,PONG,stream"+suffix+" 2-1 f new" {
			t.Errorf("the blocked clients got %q", got)
		}
		for _, s := range closed {
			if _, err := io.Copy(io.Discard, s.Reader); errors.Is(err, os.ErrDeadlineExceeded) { // A monitor first gets the load's commands.
				t.Error("a connection that receives messages is still open")
			}
		}
		idle.expect("GET k", "two", "CLIENT GETNAME", "idle", "INFO namespace", "connection_proxies:1")
		multi.expect("SET lost 2", "QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: TRYAGAIN", "EXISTS lost", "0")
		watch.expect("MULTI", "OK", "SET lost 3", "QUEUED", "EXEC", "(nil)", "MULTI", "OK", "EXISTS lost", "QUEUED", "EXEC", "0")
	}
}
