package integration

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// movingTenant is the namespace acme in a cluster of two groups with two nodes each.
type movingTenant struct {
	t      *testing.T
	groups []*cluster.Group
	meta   *cluster.Process
	token  string
	owner  int // An index of groups.
}

func startMovingTenant(t *testing.T) *movingTenant {
	cluster.TolerateStalls(t)
	m := &movingTenant{t: t, groups: cluster.StartGroups(t, 2, 2)}
	m.meta = m.groups[0].Meta
	m.awaitInSync()
	m.token = m.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, Durability: "replicated"})
	return m
}

func (m *movingTenant) awaitInSync() {
	for _, g := range m.groups {
		g.AwaitInSync()
	}
}

// begin asks for a move to the other group.
func (m *movingTenant) begin(bytesPerSecond uint64) {
	m.t.Helper()
	m.owner = 1 - m.owner
	admin := m.meta.Admin()
	m.meta.RetryUntil("accepting the move", func(ctx context.Context) error { // It waits for the reports of both primaries.
		_, err := admin.MoveNamespace(ctx, "acme", adminapi.MoveNamespace{To: uint32(m.owner + 1), BytesPerSecond: bytesPerSecond})
		return err
	})
}

func (m *movingTenant) await(what string, ok func(adminapi.Move) bool) (move adminapi.Move) {
	m.t.Helper()
	admin := m.meta.Admin()
	m.meta.RetryUntil(what, func(ctx context.Context) (err error) {
		if move, err = admin.MoveStatus(ctx, "acme"); err == nil && !ok(move) {
			err = fmt.Errorf("the move is %+v", move)
		}
		return err
	})
	return move
}

func (m *movingTenant) awaitDone() {
	m.t.Helper()
	move := m.await("ending the move", adminapi.Move.Ended)
	if move.State != adminapi.MoveDone {
		m.t.Fatalf("the move is %+v", move)
	}
	m.t.Logf("moved to group %d in attempt %d, with a pause of %d ms", move.To, move.Attempts, move.PauseMs)
}

// verifyStores stops all data nodes, and recounts their rows.
func (m *movingTenant) verifyStores() {
	for _, g := range m.groups {
		for _, n := range g.Nodes {
			n.Kill()
			if found := n.VerifyDataDir().Findings; len(found) > 0 {
				m.t.Errorf("%+v", found)
			}
		}
	}
}

// inDatabase selects a database, and RESP2, which contentsOf needs.
func inDatabase(db int) func(*redis.Options) {
	return func(o *redis.Options) { o.DB, o.Protocol = db, 2 }
}

// pushJobs appends to a list through every node, on new connections, and counts the replies. No write may fail.
func (m *movingTenant) pushJobs(acked *atomic.Int64) (stop func()) {
	writing, cancel := context.WithCancel(m.t.Context())
	var writers sync.WaitGroup
	for _, group := range m.groups {
		for _, n := range group.Nodes {
			c := n.Redis(m.token, inDatabase(2))
			writers.Go(func() {
				for last := false; !last; acked.Add(1) {
					last = writing.Err() != nil // Each connection writes once more after the move.
					if err := c.RPush(context.Background(), "queue", "job").Err(); err != nil {
						m.t.Errorf("a write through %s: %v", n.RESPAddr, err)
						return
					}
				}
			})
		}
	}
	stop = func() { cancel(); writers.Wait() }
	m.t.Cleanup(stop)
	return stop
}

// Every kind of data moves there and back, while clients of all four nodes see no error, and no write is lost or doubled.
func TestMoveKeepsAllData(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	m, ctx := startMovingTenant(t), t.Context()
	home := m.groups[0].Primary()
	data := home.Redis(m.token, inDatabase(0))
	g := &dataGenerator{rng: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), modules: []string{"json", "bloom"}, edits: true}
	applyWrites(t, data, append(g.writes(600), []string{"SET", "large", strings.Repeat("0123456789", 300_000), "EX", "100000"},
		[]string{"FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('answer', function() return 42 end)"}))
	applyWrites(t, home.Redis(m.token, inDatabase(1)), [][]string{{"SET", "flushed", "kept"}, {"HSET", "h", "f", "v"}, {"HEXPIRE", "h", "100000", "FIELDS", "1", "f"}, {"FLUSHDB"}})

	var acked atomic.Int64
	for range 2 {
		want := contentsOf(t, data)
		stop := m.pushJobs(&acked)
		m.begin(4 << 20)
		m.awaitDone()
		stop()
		for _, n := range m.groups[m.owner].Nodes {
			c := n.Redis(m.token, inDatabase(0))
			if got := contentsOf(t, c); !maps.Equal(got, want) {
				t.Fatalf("group %d has other contents: %d keys, want %d", m.owner+1, len(got), len(want))
			}
			answersWith(t, c, "42", "FCALL", "answer", 0)
		}
		data = m.groups[m.owner].Primary().Redis(m.token, inDatabase(0))
		applyWrites(t, data, append(g.writes(200), []string{"DEL", "large"}))
	}
	if n, err := home.Redis(m.token, inDatabase(2)).LLen(ctx, "queue").Result(); n != acked.Load() {
		t.Errorf("the queue has %d jobs, want %d: %v", n, acked.Load(), err)
	}
	_, _, err := m.meta.CLI("ns", "unflush", "acme")
	cluster.Must(t, err)
	flushed := home.Redis(m.token, inDatabase(1))
	answersWith(t, flushed, "kept", "GET", "flushed")
	answersWith(t, flushed, "[1]", "HPERSIST", "h", "FIELDS", "1", "f")
	m.verifyStores()
}

// Each kill waits for a lease to end, so the default is only the most delicate step.
var moveKillSteps = flag.String("move-kill-steps", "arrived", "steps at which TestMoveSurvivesKills kills each primary: copying,arrived,switched")

// Either primary is killed while the rows are copied, between the arrival and the switch, or after the switch. The move
// ends all the same, and no acknowledged write is lost.
func TestMoveSurvivesKills(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	m := startMovingTenant(t)
	w := &cluster.Writer{Name: "w"}
	for _, g := range m.groups {
		for _, n := range g.Nodes {
			w.Nodes = append(w.Nodes, n.Redis(m.token))
		}
	}
	applyWrites(t, w.Nodes[0], [][]string{{"SET", "ballast", strings.Repeat("0123456789", 100_000)}})
	for step := range strings.SplitSeq(*moveKillSteps, ",") {
		for _, side := range []string{"source", "target"} {
			t.Logf("killing the %s's primary: %s", side, step)
			m.killDuringMove(w, step, side == "source")
		}
	}
	c := m.groups[m.owner].Primary().Redis(m.token)
	for i, key := range w.Acked {
		if n, err := c.Exists(t.Context(), key).Result(); n != 1 {
			t.Fatalf("acknowledged write %d of %d, %s, is lost: %v", i, len(w.Acked), key, err)
		}
	}
	m.verifyStores()
}

func (m *movingTenant) killDuringMove(w *cluster.Writer, step string, killSource bool) {
	const arrived = "the copy of a namespace is complete"
	ctx, stop := context.WithCancel(m.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() { w.Run(ctx) })
	defer writer.Wait()
	defer stop()

	victim, target := m.groups[m.owner].Primary(), m.groups[1-m.owner].Primary()
	if !killSource {
		victim = target
	}
	const sending = "sending a namespace"
	source := m.groups[m.owner].Primary()
	sent, arrivals := strings.Count(source.Log(), sending), strings.Count(target.Log(), arrived)
	m.begin(1 << 20)
	cluster.WaitFor(m.t, func() bool { return strings.Count(source.Log(), sending) > sent })
	switch step {
	case "arrived": // Without the metadata service, the move stops just before the switch.
		m.meta.Signal(syscall.SIGSTOP)
		cluster.WaitFor(m.t, func() bool { return strings.Count(target.Log(), arrived) > arrivals })
	case "switched":
		m.awaitDone()
	}
	victim.Kill()
	m.meta.Signal(syscall.SIGCONT)
	victim.Restart()
	m.awaitDone()
	m.awaitInSync()
	before := w.AckedCount()
	cluster.WaitFor(m.t, func() bool { return w.AckedCount() > before+len(w.Nodes) })
}
