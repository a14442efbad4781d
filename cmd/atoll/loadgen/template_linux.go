package loadgen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// authTrip is the value of conn.trip while a new connection waits for the reply to AUTH.
const authTrip = -1

// beginSequence starts n operations of a template. They go through its round trips together.
func (r *run) beginSequence(c *conn, n int) error {
	t := c.tenant
	c.active = slices.Grow(c.active[:0], n)[:n]
	for i := range c.active {
		op := &c.active[i]
		op.key = r.rand.intN(t.Keys)
		op.own = int(c.number)*r.load.Pipeline + i
		op.random = r.rand.intN(1<<31 - 1)
		op.count = t.next
		t.next++
	}
	r.sent += int64(n)
	c.operations = n
	c.sent = time.Since(r.began)
	c.trip = 0
	if !t.sequence.reconnect {
		return r.sendTrip(c)
	}
	if err := r.reconnect(c); err != nil {
		return fmt.Errorf("connect again: %w", err)
	}
	token := r.load.Token
	if len(r.load.Tokens) > 0 {
		token = r.load.Tokens[t.number]
	}
	if token == "" {
		return r.sendTrip(c)
	}
	c.trip = authTrip
	return r.write(c, respclient.AppendCommand(nil, "AUTH", token), 1)
}

// sendTrip writes the current round trip of the connection's operations.
func (r *run) sendTrip(c *conn) error {
	trip := c.tenant.sequence.trips[c.trip]
	from := len(c.out)
	for i := range c.active {
		c.out = c.tenant.appendTrip(c.out, trip, &c.active[i])
	}
	return r.start(c, from, len(trip)*len(c.active))
}

// hasNextTrip reports whether the connection runs a template, and is not at its last round trip.
func (c *conn) hasNextTrip() bool {
	return c.tenant.sequence != nil && c.trip+1 < len(c.tenant.sequence.trips)
}

// saveReply keeps a reply for the placeholders of the next round trip. c.waiting must still include the reply.
func (c *conn) saveReply(reply []byte) {
	if c.trip == authTrip {
		return
	}
	laterOperations := (c.waiting - 1) / len(c.tenant.sequence.trips[c.trip])
	op := &c.active[len(c.active)-1-laterOperations]
	op.reply = append(op.reply[:0], reply...)
}

// checkWait counts an error if the reply belongs to WAIT and reports too few replicas. c.waiting must still include the reply.
func (r *run) checkWait(c *conn, reply []byte) {
	sequence := c.tenant.sequence
	if sequence == nil || sequence.replicasMin == 0 {
		return
	}
	endsOperation := (c.waiting-1)%len(sequence.trips[c.trip]) == 0
	if !endsOperation || reply[0] == '-' { // countError has counted an error reply.
		return
	}
	answer := strings.TrimPrefix(strings.TrimSpace(string(reply)), ":")
	replicas, err := strconv.Atoi(answer)
	if err != nil || replicas < sequence.replicasMin {
		r.addError(fmt.Sprintf("WAIT answered %.40q instead of at least %d replicas", answer, sequence.replicasMin))
	}
}

// reconnect replaces the connection's socket. It doesn't wait for TCP's handshake, during which writes fail with EAGAIN.
func (r *run) reconnect(c *conn) error {
	peer, err := unix.Getpeername(c.fd)
	if err != nil {
		return err
	}
	// Close with a reset. Sockets in TIME_WAIT would use up the local ports within seconds.
	if err := unix.SetsockoptLinger(c.fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}); err != nil {
		return err
	}
	domain := unix.AF_INET
	kind := unix.SOCK_STREAM | unix.SOCK_CLOEXEC | unix.SOCK_NONBLOCK
	switch peer.(type) {
	case *unix.SockaddrInet6:
		domain = unix.AF_INET6
	case *unix.SockaddrUnix:
		domain = unix.AF_UNIX
	}
	fd, err := unix.Socket(domain, kind, 0)
	if err != nil {
		return err
	}
	_ = unix.Close(c.fd)
	c.fd = fd
	c.blocked = false
	if err := unix.Connect(fd, peer); err != nil && !errors.Is(err, unix.EINPROGRESS) {
		return err
	}
	return unix.EpollCtl(r.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: c.number})
}

// prepareSequence loads the scripts of a tenant's template, and writes the data that it starts with.
func (r *run) prepareSequence(ctx context.Context, t *tenant) error {
	var loads [][]string
	for _, script := range t.sequence.Scripts {
		loads = append(loads, []string{"SCRIPT", "LOAD", script})
	}
	c, err := r.load.open(ctx, t.number, loads...)
	if err != nil {
		return err
	}
	defer c.Close()
	if t.sequence.prepare == "" {
		return nil
	}
	for key := range t.Keys {
		op := &operation{key: key}
		if t.sequence.unless != "" {
			reply, err := t.callEach(ctx, c, t.sequence.unless, op)
			if err != nil {
				return err
			}
			if reply == ":1\r\n" {
				continue
			}
		}
		if _, err := t.callEach(ctx, c, t.sequence.prepare, op); err != nil {
			return err
		}
	}
	return nil
}

// callEach sends the commands of a template's text one at a time, and returns the last reply.
func (t *tenant) callEach(ctx context.Context, c *conn, text string, op *operation) (reply string, err error) {
	trips, err := t.sequence.parse(text)
	if err != nil {
		return "", err
	}
	for _, args := range slices.Concat(trips...) {
		var words []string
		for _, arg := range args {
			words = append(words, string(t.expand(arg, op)))
		}
		reply, err = call(ctx, c.stream(), words...)
		if err != nil {
			return "", fmt.Errorf("%s: %w", words[0], err)
		}
		if reply[0] == '-' {
			return "", fmt.Errorf("%s: %s", words[0], strings.TrimSpace(reply[1:]))
		}
	}
	return reply, nil
}
