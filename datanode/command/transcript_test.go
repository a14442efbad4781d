package command_test

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// memoryServer is a session of an executor with an in-memory store.
type memoryServer struct {
	tb      testing.TB
	bench   *commandtest.Bench
	session *command.Session
	remote  compare.Conn                     // If set, commands take this connection instead of session.
	onLoop  func(commands [][]string) string // If set, it executes the session's commands.
}

func newMemoryServer(tb testing.TB, limits datatype.Limits) *memoryServer {
	b := commandtest.New(tb)
	b.Env.Data.Limits = limits
	return &memoryServer{tb: tb, bench: b, session: b.Session(tb, commandtest.AWriteSecret)}
}

// newFrozenServer returns a server whose replies don't depend on the machine's speed: the store's clock is frozen, and
// the slow log is off.
func newFrozenServer(t *testing.T, limits datatype.Limits) *memoryServer {
	b := commandtest.NewFrozen(t)
	b.Env.Data.Limits = limits
	m := &memoryServer{tb: t, bench: b, session: b.Session(t, commandtest.AWriteSecret)}
	expect(t, m.bench, m.bench.Session(t, commandtest.AdminSecret), "CONFIG SET slowlog-log-slower-than -1", "+OK")
	return m
}

func (m *memoryServer) store() *store.Store { return m.bench.Node.Data }

// Do implements compare.Conn.
func (m *memoryServer) Do(commands ...[]string) ([]compare.Value, error) {
	if m.remote != nil {
		return m.remote.Do(commands...)
	}
	var out string
	if m.onLoop != nil {
		out = m.onLoop(commands)
	} else {
		out = m.bench.Pipeline(m.tb, m.session, commands...)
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

// runTranscripts runs the transcripts in dir against Atoll with the default limits, against Atoll with the limits spread,
// under which small values take several rows, and against the reference server that the transcripts describe.
func runTranscripts(t *testing.T, dir string, spread datatype.Limits, reference func(*testing.T) compare.Conn) {
	for name, limits := range map[string]datatype.Limits{"packed": datatype.DefaultLimits, "spread": spread} {
		t.Run(name, func(t *testing.T) {
			compare.ExactTranscripts(t, dir, func(t *testing.T) compare.Conn { return newFrozenServer(t, limits) })
		})
	}
	t.Run("interrupted", func(t *testing.T) {
		compare.ExactTranscripts(t, dir, func(t *testing.T) compare.Conn { return newFrozenServer(t, spread).interruptAtRandom(t) })
	})
	t.Run("redis", func(t *testing.T) { compare.Transcripts(t, dir, reference) })
}

func TestTranscripts(t *testing.T) {
	t.Run("memory", func(t *testing.T) {
		compare.ExactTranscripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			return newFrozenServer(t, datatype.DefaultLimits)
		})
	})
	t.Run("interrupted", func(t *testing.T) {
		compare.ExactTranscripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			return newFrozenServer(t, datatype.LimitsOf(1, 40)).interruptAtRandom(t)
		})
	})
	t.Run("spread", func(t *testing.T) { // the layout shows only in OBJECT ENCODING
		sizetest.MediumOrLong(t)
		compare.ExactTranscripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			return newFrozenServer(t, datatype.LimitsOf(1, 40))
		})
	})
	t.Run("redis", func(t *testing.T) {
		sizetest.LongOnly(t) // This checks the transcripts, not Atoll.
		dial := compare.Redis(t)
		compare.Transcripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			c := dial()
			if _, err := c.Do([]string{"FLUSHALL"}); err != nil {
				t.Fatal(err)
			}
			return c
		})
	})
}
