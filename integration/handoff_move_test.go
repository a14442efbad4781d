package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// moveAndWait moves a namespace, and waits until the metadata names the new owner.
func moveAndWait(meta *cluster.Process, name string, to uint32) {
	meta.T.Helper()
	meta.MustCLI("ns", "move", name, "--to", strconv.Itoa(int(to)))
	meta.RetryUntil("seeing the new owner", func(ctx context.Context) error {
		ns, err := meta.Admin().Namespace(ctx, name)
		if err == nil && ns.Group != to {
			err = fmt.Errorf("the namespace is in group %d", ns.Group)
		}
		return err
	})
}

// TestClientsAtAMove has each kind of client on the source's primary and on its replica while the namespace moves.
func TestClientsAtAMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 2, 2)
	groups[0].AwaitInSync()
	groups[1].AwaitInSync()
	token := groups[0].CreateNamespace("acme")
	var checks []func(target rawSession)
	for i, p := range groups[0].Nodes {
		checks = append(checks, waitingClients(t, p, token, strconv.Itoa(i)))
	}
	openSession(t, groups[0].Primary(), token).await("INFO clients", "total_blocking_keys:4")

	var load sync.WaitGroup
	var stop atomic.Bool
	defer load.Wait()
	defer stop.Store(true)
	for i, p := range groups[0].Nodes {
		for kind, commands := range map[string]string{
			"single": "INCR %s\r\n", "pipeline": strings.Repeat("INCR %[1]s\r\n", 200), "transaction": "MULTI\r\nINCR %s\r\nEXEC\r\n",
			"script": "EVAL \"return redis.call('INCR', KEYS[1])\" 1 %s\r\n",
		} {
			s := openSession(t, p, token)
			s.expect("SELECT 5", "OK")
			load.Go(func() { countUp(s, fmt.Sprintf(commands, kind+strconv.Itoa(i)), &stop) })
		}
	}
	moveAndWait(groups[0].Meta, "acme", 2)
	target := openSession(t, groups[1].Primary(), token)
	for _, check := range checks {
		check(target)
	}
	watcher := openSession(t, groups[1].Primary(), token)
	watcher.expect("WATCH k", "OK")
	moveAndWait(groups[0].Meta, "acme", 1)
	watcher.expect("MULTI", "OK", "EXEC", "(nil)")
}

// TestConnectionsOutlastMoves keeps the same connections through moves among three groups. Their node is in turn the
// owner, the source and neither.
func TestConnectionsOutlastMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1, 1)
	entry, token := groups[0].Nodes[0], groups[0].CreateNamespace("acme")
	channel, pattern := openSession(t, entry, token), openSession(t, groups[2].Nodes[0], token)
	channel.expect("SUBSCRIBE news", "subscribe")
	pattern.expect("HELLO 3", "proto", "PSUBSCRIBE n*", "psubscribe")
	blocked, publisher := openSession(t, entry, token), openSession(t, groups[1].Nodes[0], token)
	blocked.send("BLPOP jobs 0\r\n")

	var load sync.WaitGroup
	var stop atomic.Bool
	defer load.Wait()
	defer stop.Store(true)
	for kind, commands := range map[string]string{"single": "INCR %s\r\n", "pipeline": strings.Repeat("INCR %[1]s\r\n", 200)} {
		s := openSession(t, entry, token)
		load.Go(func() { countUp(s, fmt.Sprintf(commands, kind), &stop) })
	}
	var received atomic.Int64
	load.Go(func() { // Both subscribers must get every message once, and in order.
		for n := 0; !stop.Load(); n++ {
			message := "news " + strconv.Itoa(n)
			publisher.ask("PUBLISH " + message)
			if got := channel.readWithin() + "," + pattern.readWithin(); got != "message "+message+",pmessage n* "+message {
				t.Errorf("for %q the subscribers got %q", message, got)
				stop.Store(true)
			}
			received.Add(1)
		}
	})
	for _, to := range []uint32{2, 3, 1, 3, 2, 1, 2} {
		moveAndWait(groups[0].Meta, "acme", to)
		before := received.Load()
		cluster.WaitFor(t, func() bool { return received.Load() > before+1 || stop.Load() })
	}
	openSession(t, entry, token).expect("RPUSH jobs one", "1")
	if got := blocked.read(); got != "jobs one" {
		t.Errorf("the blocked client got %q", got)
	}
}

// A subscriber's connection is in the middle of a message when the session leaves: first the owner, then a remote node.
func TestSlowSubscriberAtAMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1)
	entry, token := groups[0].Nodes[0], groups[0].CreateNamespace("acme")
	subscriber, publisher := openSession(t, entry, token), openSession(t, entry, token)
	cluster.Must(t, subscriber.Conn.(*net.TCPConn).SetReadBuffer(64<<10))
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
}

// A blocked command's timeout doesn't start again in the new group, so it ends although the namespace keeps moving.
func TestBlockedCommandTimesOutDuringMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1)
	s := openSession(t, groups[0].Nodes[0], groups[0].CreateNamespace("acme"))
	s.send("BLPOP jobs 3\r\n")
	reply := make(chan string, 1)
	go func() { reply <- s.readWithin() }()
	for to := uint32(2); len(reply) == 0; to = 3 - to {
		moveAndWait(groups[0].Meta, "acme", to)
	}
	if got := <-reply; got != "(nil)" {
		t.Errorf("BLPOP got %q", got)
	}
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

// countUp repeats commands that increment one counter. Every increment must return the next number.
func countUp(s rawSession, commands string, stop *atomic.Bool) {
	for n, last := 0, false; !last; {
		last = stop.Load()
		s.send(commands)
		for range strings.Count(commands, "\n") {
			words, err := s.Reply()
			if err == nil && (words[0] == "OK" || words[0] == "QUEUED") {
				continue
			}
			if n++; err != nil || words[0] != strconv.Itoa(n) {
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
