package movetest

import (
	"crypto/sha1" //nolint:gosec // Redis names scripts by their SHA-1.
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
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
	mayLag            bool     // The session may still be on a node that hasn't seen the last switch.
	scripts           []string // The texts that may be in the script cache.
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
	case (name == "EVAL" || name == "EVAL_RO") && len(args) > 1:
		m.scripts = append(m.scripts, args[1])
	case name == "SCRIPT" && len(args) == 3 && strings.EqualFold(args[1], "LOAD"):
		m.scripts = append(m.scripts, args[2])
	}
}

// move moves the namespace. The script cache stays behind, so move loads its scripts again, as a client does after
// NOSCRIPT.
func (m *movingConn) move() error {
	loads, err := m.scriptReloadCommands()
	if err != nil {
		return err
	}
	m.owner = 1 + (m.owner+m.rng.Uint32N(groups-1))%groups
	if err := m.cluster.move(m.t.Context(), m.name, m.owner); err != nil {
		return err
	}
	m.mayLag = true
	if len(loads) > 0 {
		_, err = m.send(loads...)
	}
	return err
}

// send sends commands of one kind. Until the source sees the switch, it answers MULTI and SCRIPT itself, so that the move
// would come after them instead of before. DBSIZE waits for the new owner.
func (m *movingConn) send(commands ...[]string) ([]compare.Value, error) {
	if name := strings.ToUpper(commands[0][0]); m.mayLag && (name == "MULTI" || name == "SCRIPT") {
		if r, err := m.conn.Do([]string{"DBSIZE"}); err != nil || r[0].Kind != ':' {
			return nil, errors.Join(err, fmt.Errorf("DBSIZE after a move: %v", r))
		}
		m.mayLag = false
	}
	return m.conn.Do(commands...)
}

// scriptReloadCommands returns the commands that load the scripts which are in the cache now, and forgets the other scripts.
func (m *movingConn) scriptReloadCommands() (loads [][]string, err error) {
	if len(m.scripts) == 0 {
		return nil, nil
	}
	slices.Sort(m.scripts)
	texts, exists := slices.Compact(m.scripts), []string{"SCRIPT", "EXISTS"}
	for _, text := range texts {
		exists = append(exists, fmt.Sprintf("%x", sha1.Sum([]byte(text)))) //nolint:gosec // As above.
	}
	replies, err := m.conn.Do(exists)
	if err != nil {
		return nil, err
	}
	if len(replies[0].List) != len(texts) {
		return nil, fmt.Errorf("SCRIPT EXISTS: %v", replies[0])
	}
	m.scripts = nil
	for i, text := range texts {
		if replies[0].List[i].Text == "1" {
			m.scripts, loads = append(m.scripts, text), append(loads, []string{"SCRIPT", "LOAD", text})
		}
	}
	return loads, nil
}
