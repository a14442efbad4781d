package movetest

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
)

// outcome says what happened at a point between two commands. A move is skipped only where the table at
// docs/connect.md#during-a-switchover-or-a-move says that it changes a reply.
type outcome string

const (
	moved        outcome = "moved"
	notSampled   outcome = "not sampled"
	skippedMulti outcome = "skipped in MULTI"
	skippedWatch outcome = "skipped after WATCH"
	skippedScan  outcome = "skipped before a cursor"
)

// movingConn sends the commands of a pipeline one by one, and moves its namespace between them.
type movingConn struct {
	t       *testing.T
	cluster *Cluster
	conn    compare.Conn
	name    string
	owner   uint32
	oneIn   int
	rng     *rand.Rand

	inMulti, watching bool
	mayLag            bool // The session may still be on a node that hasn't seen the last switch.
}

// DialMovingNamespace returns a connection to group 1's node, for a new namespace. Before a command, with a chance of one in oneIn,
// the namespace moves to a random other group. The choices depend on the seed and on the test's name.
func (c *Cluster) DialMovingNamespace(t *testing.T, seed uint64, oneIn int) compare.Conn {
	t.Helper()
	h := fnv.New64a()
	_, _ = h.Write([]byte(t.Name()))
	m := &movingConn{t: t, cluster: c, oneIn: oneIn, rng: rand.New(rand.NewPCG(seed, h.Sum64()))}
	m.owner = 1 + m.rng.Uint32N(groups)
	m.name, m.conn = c.dialNewNamespace(t, m.owner)
	return m
}

// Do implements compare.Conn.
func (m *movingConn) Do(commands ...[]string) (replies []compare.Value, err error) {
	for _, args := range commands {
		o := m.decideMove(args)
		if o == moved {
			if err := m.move(); err != nil {
				return nil, fmt.Errorf("move before %q: %w", args, err)
			}
		}
		m.cluster.countOutcome(o)
		reply, err := m.send(args)
		if err != nil {
			return nil, err
		}
		m.trackSessionState(args, reply[0])
		replies = append(replies, reply[0])
	}
	return replies, nil
}

// decideMove decides whether to move before a command.
func (m *movingConn) decideMove(args []string) outcome {
	switch {
	case m.rng.IntN(m.oneIn) != 0:
		return notSampled
	case m.inMulti:
		return skippedMulti
	case m.watching:
		return skippedWatch
	case continuesScan(args):
		return skippedScan
	}
	return moved
}

// continuesScan reports whether a command has a cursor that only its node knows.
func continuesScan(args []string) bool {
	return strings.EqualFold(args[0], "SCAN") && len(args) > 1 && args[1] != "0"
}

// trackSessionState follows the session's state.
func (m *movingConn) trackSessionState(args []string, reply compare.Value) {
	switch name := strings.ToUpper(args[0]); {
	case name == "MULTI" && reply.Text == "OK":
		m.inMulti = true
	case name == "WATCH" && reply.Text == "OK":
		m.watching = true
	case name == "UNWATCH" && reply.Text == "OK":
		m.watching = false
	case name == "EXEC" && m.inMulti, name == "DISCARD" && reply.Text == "OK", name == "RESET" && reply.Text == "RESET":
		m.inMulti, m.watching = false, false
	}
}

// move moves the namespace.
func (m *movingConn) move() error {
	m.owner = 1 + (m.owner+m.rng.Uint32N(groups-1))%groups
	if err := m.cluster.move(m.t.Context(), m.name, m.owner); err != nil {
		return err
	}
	m.mayLag = true
	return nil
}

// send sends commands of one kind. Until the source sees the switch, it answers MULTI itself, so that the move
// would come after it instead of before. DBSIZE waits for the new owner.
func (m *movingConn) send(commands ...[]string) ([]compare.Value, error) {
	if m.mayLag && strings.EqualFold(commands[0][0], "MULTI") {
		if r, err := m.conn.Do([]string{"DBSIZE"}); err != nil || r[0].Kind != ':' {
			return nil, errors.Join(err, fmt.Errorf("DBSIZE after a move: %v", r))
		}
		m.mayLag = false
	}
	return m.conn.Do(commands...)
}
