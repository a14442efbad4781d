package exectest

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/store"
)

// MemoryServer is a session of an executor with an in-memory store.
type MemoryServer struct {
	TB      testing.TB
	Bench   *commandtest.Bench
	Session *command.Session
	Remote  compare.Conn                     // If set, commands take this connection instead of session.
	onLoop  func(commands [][]string) string // If set, it executes the session's commands.
}

// MustRun runs commands that are separated by semicolons, one by one. None may fail, and the counters must be right afterwards.
func (m *MemoryServer) MustRun(commands string) {
	m.TB.Helper()
	for text := range strings.SplitSeq(commands, ";") {
		if reply := m.Bench.Do(m.TB, m.Session, Line(text)...); strings.Contains("\n"+reply, "\n-") {
			m.TB.Fatalf("%.100s: %.300q", text, reply)
		}
	}
	if err := datatypetest.Check(m.Store(), commandtest.AID, 0); err != nil {
		m.TB.Fatal(err)
	}
}

func (m *MemoryServer) Store() *store.Store { return m.Bench.Node.Data }

// Do implements compare.Conn.
func (m *MemoryServer) Do(commands ...[]string) ([]compare.Value, error) {
	if m.Remote != nil {
		return m.Remote.Do(commands...)
	}
	var out string
	if m.onLoop != nil {
		out = m.onLoop(commands)
	} else {
		out = m.Bench.Pipeline(m.TB, m.Session, commands...)
	}
	r := bufio.NewReader(strings.NewReader(out))
	var replies []compare.Value
	for range commands {
		v, err := compare.Read(r)
		if err != nil {
			return nil, fmt.Errorf("reply %d to %q: %w", len(replies), commands, err)
		}
		replies = append(replies, v)
	}
	if rest, _ := io.ReadAll(r); len(rest) > 0 {
		return nil, fmt.Errorf("bytes behind the replies to %q: %q", commands, rest)
	}
	return replies, nil
}

// NewMemoryServer returns a session of namespace A on a new node.
func NewMemoryServer(tb testing.TB, limits datatype.Limits) *MemoryServer {
	b := commandtest.New(tb)
	b.Env.Data.Limits = limits
	return &MemoryServer{TB: tb, Bench: b, Session: b.Session(tb, commandtest.AWriteSecret)}
}

// NewFrozenServer returns a server whose replies don't depend on the machine's speed: the store's clock is frozen, and
// the slow log is off.
func NewFrozenServer(t *testing.T, limits datatype.Limits) *MemoryServer {
	b := commandtest.NewFrozen(t)
	b.Env.Data.Limits = limits
	m := &MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
	Expect(t, m.Bench, m.Bench.Session(t, commandtest.AdminSecret), "CONFIG SET slowlog-log-slower-than -1", "+OK")
	return m
}

// ClockedServer is a MemoryServer with a manual clock. "PASS n" advances it by n milliseconds, and "SWEEP" removes expired data.
type ClockedServer struct {
	*MemoryServer
	Now atomic.Int64 // Unix milliseconds
}

// Do implements compare.Conn.
func (c *ClockedServer) Do(commands ...[]string) ([]compare.Value, error) {
	var replies []compare.Value
	for _, words := range commands {
		switch words[0] {
		case "PASS":
			ms, err := strconv.ParseInt(words[1], 10, 64)
			if err != nil {
				return nil, err
			}
			c.Now.Add(ms)
		case "SWEEP":
			for c.Store().Sweep(c.TB.Context(), new(store.Tx)) > 0 {
			}
		default:
			more, err := c.MemoryServer.Do(words)
			if err != nil {
				return nil, err
			}
			replies = append(replies, more...)
			continue
		}
		replies = append(replies, compare.Value{Kind: '+', Text: "OK"})
	}
	return replies, nil
}

func NewClockedServer(tb testing.TB, limits datatype.Limits) *ClockedServer {
	c := new(ClockedServer)
	c.Now.Store(1e12)
	b := commandtest.NewClocked(tb, func() time.Time { return time.UnixMilli(c.Now.Load()) })
	b.Env.Data.Limits = limits
	c.MemoryServer = &MemoryServer{TB: tb, Bench: b, Session: b.Session(tb, commandtest.AWriteSecret)}
	return c
}

// ConnectFrom opens a session for a client at the address remote. If sentinel is true, the client has connected to a Sentinel port.
func ConnectFrom(t *testing.T, b *commandtest.Bench, remote string, sentinel bool) *MemoryServer {
	t.Helper()
	s := b.Registry.Open(command.Peer{Remote: remote, Local: "192.0.2.2:26379", Sentinel: sentinel}, 0, time.Now(), nil)
	t.Cleanup(func() { b.Registry.Remove(s) })
	return &MemoryServer{TB: t, Bench: b, Session: s}
}
