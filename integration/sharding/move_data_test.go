package sharding

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// inDatabase selects a database, and RESP2, which Contents needs.
func inDatabase(db int) func(*redis.Options) {
	return func(o *redis.Options) { o.DB, o.Protocol = db, 2 }
}

func TestMoveKeepsAllData(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) { moveAllData(t, startGroupsInSync(t, 2, 2)) })
}

func TestMovesWithRealProcesses(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := startGroupsInSync(t, 2, 2)
	moveWithClients(t, groups)
	if sizetest.Long(t) {
		moveAllData(t, groups)
	}
}

// pushJobs appends to a list through every node, on new connections, and counts the writes. None may fail.
func pushJobs(t *testing.T, nodes []*cluster.Process, token string, acked *atomic.Int64) (stop func()) {
	var writers []func()
	for _, n := range nodes {
		c := n.Redis(token, inDatabase(2))
		writers = append(writers, func() {
			if err := c.RPush(t.Context(), "queue", "job").Err(); err != nil {
				t.Errorf("a write through %s: %v", n.RESPAddr, err)
			}
			acked.Add(1)
			cluster.Pace()
		})
	}
	return cluster.RepeatEach(t, writers...)
}

// Every kind of data moves there and back, while clients of all four nodes see no error, and no write is lost or doubled.
func moveAllData(t *testing.T, groups []*cluster.Group) {
	meta, home := groups[0].Meta, groups[0].Primary()
	token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, Durability: "replicated"})
	data := home.Redis(token, inDatabase(0))
	g := &dataset.Generator{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), Modules: []string{"json", "bloom"}, Edits: true}
	dataset.Apply(t, data, append(g.Writes(600), []string{"SET", "large", strings.Repeat("0123456789", 300_000), "EX", "100000"},
		[]string{"FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('answer', function() return 42 end)"}))
	dataset.Apply(t, home.Redis(token, inDatabase(1)), [][]string{{"SET", "flushed", "kept"}, {"HSET", "h", "f", "v"}, {"HEXPIRE", "h", "100000", "FIELDS", "1", "f"}, {"FLUSHDB"}})

	var acked atomic.Int64
	for _, owner := range []*cluster.Group{groups[1], groups[0]} {
		want := dataset.Contents(t, data)
		stop := pushJobs(t, slices.Concat(groups[0].Nodes, groups[1].Nodes), token, &acked)
		meta.MoveAndWait("acme", owner.ID, "--rate", "4MiB")
		stop()
		for _, n := range owner.Nodes {
			c := n.Redis(token, inDatabase(0))
			if got := dataset.Contents(t, c); !maps.Equal(got, want) {
				t.Fatalf("group %d has other contents: %d keys, want %d", owner.ID, len(got), len(want))
			}
			cluster.AnswersWith(t, c, "42", "FCALL", "answer", 0)
		}
		data = owner.Primary().Redis(token, inDatabase(0))
		dataset.Apply(t, data, append(g.Writes(200), []string{"DEL", "large"}))
	}
	if n, err := home.Redis(token, inDatabase(2)).LLen(t.Context(), "queue").Result(); n != acked.Load() {
		t.Errorf("the queue has %d jobs, want %d: %v", n, acked.Load(), err)
	}
	_, _, err := meta.CLI("ns", "unflush", "acme")
	cluster.Must(t, err)
	flushed := home.Redis(token, inDatabase(1))
	cluster.AnswersWith(t, flushed, "kept", "GET", "flushed")
	cluster.AnswersWith(t, flushed, "[1]", "HPERSIST", "h", "FIELDS", "1", "f")
	cluster.KillAndVerifyStores(groups...)
}
