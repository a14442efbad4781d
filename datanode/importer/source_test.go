package importer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/rpc/porttest"
)

// patience is the timeout for steps that should take a second. It is long so that a busy machine doesn't fail a test.
const patience = time.Minute

// source is a redis-server on loopback. The test itself talks to it by a unix socket.
type source struct {
	t         *testing.T
	conn      *Conn
	addr      Address
	port, bus string
}

// startSource starts a server. listen is --port or --tls-port.
func startSource(t *testing.T, listen string, options ...string) *source {
	t.Helper()
	addrs := porttest.Addrs(t, 2)
	s := &source{t: t, addr: Address{Network: "tcp", Host: addrs[0]}}
	_, s.port, _ = net.SplitHostPort(addrs[0])
	_, s.bus, _ = net.SplitHostPort(addrs[1])
	options = append([]string{"--bind", "127.0.0.1", listen, s.port, "--cluster-port", s.bus, "--repl-diskless-sync-delay", "0"}, options...)
	s.conn = NewConn(compare.RedisDial(t, options...)())
	return s
}

// do sends commands that must succeed, and returns the last reply.
func (s *source) do(lines ...string) (reply string) {
	s.t.Helper()
	for _, line := range lines {
		v, err := s.conn.Do(s.t.Context(), strings.Fields(line)...)
		if err != nil {
			s.t.Fatalf("%s: %v", line, err)
		}
		reply = fmt.Sprintf("%s", v)
	}
	return reply
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// move holds the arguments of an import that a test runs several times.
type move struct {
	t        *testing.T
	node     *node
	from     Address
	to       map[int]Route
	replace  bool
	leaveOut bool
	valueMax int
	skip     map[string]bool
	report   Report // from the last import that wasn't interrupted
}

func newMove(t *testing.T, from Address) *move {
	return &move{t: t, node: &node{tb: t, bench: commandtest.New(t)}, from: from}
}

func (m *move) live() *Live {
	target := m.node.target("live")
	target.Replace, target.Refused = m.replace, func(*Refusal) bool { return m.leaveOut }
	return &Live{
		Source: m.from, Routes: Routes{Targets: []*Target{target}, To: m.to}, Skip: m.skip,
		SpoolDir: m.t.TempDir(), SpoolMax: 1 << 30, ValueMax: max(m.valueMax, 1<<20), Log: slog.New(slog.NewTextHandler(m.t.Output(), nil)),
	}
}

// ask sends commands to the target namespace, and returns the last reply.
func (m *move) ask(lines ...string) (reply string) {
	s := m.node.bench.Session(m.t, commandtest.AWriteSecret)
	for _, line := range lines {
		reply = m.node.bench.Do(m.t, s, strings.Fields(line)...)
	}
	return reply
}

// interrupt runs the import until the given number of shards are copied, and then cancels it.
func (m *move) interrupt(shards int) {
	m.t.Helper()
	m.interruptWhen(func() bool { return strings.Count(m.ask("IMPORT STATE"), psyncMarkPrefix) == shards })
}

// interruptWhen runs the import until done returns true, and then cancels it.
func (m *move) interruptWhen(done func() bool) {
	m.t.Helper()
	ctx, cancel := context.WithCancel(m.t.Context())
	l, ended := m.live(), make(chan error, 1)
	go func() { ended <- l.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			m.t.Fatalf("the import ends with %v", err)
		}
		m.node.serving.Wait()
	}()
	await(m.t, "the copy", func() bool { return len(ended) > 0 || done() })
}

// finish runs the import to its end, and returns how many keys it has copied.
func (m *move) finish() (keys int64, err error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()
	l := m.live()
	l.Finish = true
	err = l.Run(ctx)
	m.report = ReportOf(l.Targets())
	return l.Status().Done.Keys, err
}

// finishes checks that the import succeeds after copying the given number of keys, and that source and target are then equal.
func (m *move) finishes(copied int64) {
	m.t.Helper()
	if keys, err := m.finish(); err != nil || keys != copied {
		m.t.Fatalf("the import ends with %v after %d keys, want %d", err, keys, copied)
	}
	l := m.live()
	l.Source.User, l.Source.Password = "", "" // The replication user isn't allowed to read keys.
	if _, err := l.Verify(m.t.Context(), func(d Difference) { m.t.Errorf("%+v", d) }); err != nil {
		m.t.Error(err)
	}
	if state := m.ask("IMPORT STATE"); state != "*0\r\n" {
		m.t.Errorf("imports are left: %q", state)
	}
}

// stops checks that the import fails with an error that contains text.
func (m *move) stops(text string) {
	m.t.Helper()
	if _, err := m.finish(); err == nil || !strings.Contains(err.Error(), text) {
		m.t.Errorf("the import ends with %v, want %q", err, text)
	}
}
