package migration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	copiedDatabases = 3
	copyWritePause  = 100 * time.Millisecond
	// A writer sends a limited number of batches for each fault and for --finish. Otherwise a slower machine would get more work.
	batchesPerFault  = 12
	batchesPerFinish = 50
	// briefLifetime is about one pause, so a key's expiry races with the PERSIST that follows it.
	briefLifetime = copyWritePause + 10*time.Millisecond
)

// copiedTenant is a namespace with a writer, and the command that copies it. Its canaries are keys that are created only once,
// so no later write repairs a change that the copy has missed.
type copiedTenant struct {
	*copyRound
	name, token string
	target      copyTarget
	command     *backgroundImport // It is nil after a kill.
	entry       *cluster.Process  // The node that the command connects to.
	stopWriter  func()
	batchesLeft atomic.Int64

	sources, copies []*redis.Client // A client for each database of both sides.

	writing sync.Mutex // Holding it pauses the writer. It guards serial.
	serial  int
}

func startCopiedTenant(r *copyRound, name string, group *cluster.Group, startTarget func(*copiedTenant) copyTarget) *copiedTenant {
	c := &copiedTenant{copyRound: r, name: name}
	c.token = r.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: group.ID, Durability: "async"})
	generator := &dataset.Generator{Rand: rand.New(rand.NewPCG(r.rng.Uint64(), 0))}
	c.target = startTarget(c)
	for db := range copiedDatabases {
		c.sources = append(c.sources, c.source(db))
		c.copies = append(c.copies, c.target.client(db))
		dataset.Apply(r.T, c.sources[db], generator.Writes(30))
	}
	ctx, cancel := context.WithCancel(r.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for batch := 0; retry.Sleep(ctx, copyWritePause); batch++ {
			if c.batchesLeft.Add(-1) >= 0 {
				c.writeBatch(ctx, c.sources[batch/4%copiedDatabases], generator)
			}
		}
	})
	c.stopWriter = func() {
		cancel()
		writer.Wait()
	}
	r.Cleanup(c.stopWriter)
	return c
}

// source returns a new client of one of the namespace's databases.
func (c *copiedTenant) source(db int) *redis.Client {
	return databaseClient(c.T, c.gateway.RESPAddr, c.token, db)
}

func (c *copiedTenant) writeBatch(ctx context.Context, client *redis.Client, generator *dataset.Generator) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.serial++
	batch := client.Pipeline()
	batch.Set(ctx, fmt.Sprint("canary:", c.serial), c.serial, 0)
	batch.Del(ctx, fmt.Sprint("canary:", generator.Rand.IntN(c.serial)))
	batch.Set(ctx, fmt.Sprint("canary:brief:", c.serial), c.serial, briefLifetime)
	batch.Persist(ctx, fmt.Sprint("canary:brief:", c.serial-1-generator.Rand.IntN(2)))
	for _, command := range generator.Writes(2) {
		var args []any
		for _, word := range command {
			args = append(args, word)
		}
		batch.Do(ctx, args...)
	}
	_, _ = batch.Exec(ctx) // Faults fail some writes. The copy must equal the source whether or not they took effect.
}

// send repeats a command until the source accepts it.
func (c *copiedTenant) send(db int, args ...any) {
	c.Helper()
	client := c.sources[db]
	c.gateway.RetryUntil(fmt.Sprint("accepting ", args, " in ", c.name), func(ctx context.Context) error { return client.Do(ctx, args...).Err() })
}

func (c *copiedTenant) addCanaries() {
	c.writing.Lock()
	defer c.writing.Unlock()
	for db := range copiedDatabases {
		c.serial++
		c.send(db, "SET", fmt.Sprint("canary:", c.serial), c.serial)
	}
}

// awaitCanaries pauses the writer until the target has exactly the source's canaries.
func (c *copiedTenant) awaitCanaries() {
	c.Helper()
	c.writing.Lock()
	defer c.writing.Unlock()
	for db := range copiedDatabases {
		c.gateway.RetryUntil(fmt.Sprintf("in sync with the copy of database %d of %s", db, c.name), func(ctx context.Context) error {
			c.requireRunning()
			return compareCanaries(ctx, c.sources[db], c.copies[db])
		})
	}
}

func compareCanaries(ctx context.Context, source, target *redis.Client) error {
	want, err := source.Keys(ctx, "canary:*").Result()
	if err != nil {
		return err
	}
	got, err := target.Keys(ctx, "canary:*").Result()
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Clone(want), func(key string) bool { return slices.Contains(got, key) })
	extra := slices.DeleteFunc(got, func(key string) bool { return slices.Contains(want, key) })
	if len(missing)+len(extra) > 0 {
		return fmt.Errorf("the target lacks %q, and should not have %q", missing, extra)
	}
	return nil
}

func (c *copiedTenant) requireRunning() {
	if c.command.ended() {
		c.Fatalf("the copy of %s has ended by itself: %v\n%s", c.name, c.command.err, cluster.Tail(c.command.output()))
	}
}

func (c *copiedTenant) kill() {
	if c.command != nil {
		c.requireRunning()
		c.command.kill()
		c.command = nil
	}
}

func (c *copiedTenant) failTargetOver() {
	c.resume()
	c.target.loseWrites(func() {
		c.addCanaries()
		c.awaitCanaries()
	})
}

// shards returns the namespace's shards. If it has only one, its id is 0.
func (c *copiedTenant) shards() []adminapi.Shard {
	namespace, err := c.meta.Admin().Namespace(c.Context(), c.name)
	cluster.Must(c.T, err)
	if len(namespace.Shards) == 0 {
		return []adminapi.Shard{{Group: namespace.Group}}
	}
	return namespace.Shards
}

// move moves the first shard between the groups 1 and 2.
func (c *copiedTenant) move() { c.moveTo(3 - c.shards()[0].Group) }

// moveTo moves the first shard to a group, unless it is there.
func (c *copiedTenant) moveTo(group uint32) {
	shard := c.shards()[0]
	if shard.Group == group {
		return
	}
	args := []string{"ns", "move", c.name, "--to", fmt.Sprint(group), "--force"}
	if shard.ID != 0 {
		args = append(args, "--shard", fmt.Sprint(shard.ID))
	}
	c.operate(args...)
}

func (c *copiedTenant) split() {
	c.meta.Reshard(c.name, 2+c.rng.IntN(2), c.manual.ID, c.automatic.ID)
}

func (c *copiedTenant) flush() {
	if c.rng.IntN(2) == 0 {
		c.send(c.rng.IntN(copiedDatabases), "FLUSHDB")
		return
	}
	c.send(0, "FLUSHALL")
	c.addCanaries()
	if c.command != nil {
		c.awaitCanaries()
	}
	c.operate("ns", "unflush", c.name)
}

// swap swaps two databases, unless the namespace has several shards, which refuse that.
func (c *copiedTenant) swap() {
	order := c.rng.Perm(copiedDatabases)
	if len(c.shards()) == 1 {
		c.send(0, "SWAPDB", order[0], order[1])
	}
}

// evict makes the namespace a full cache for the rest of the round.
func (c *copiedTenant) evict() {
	update := adminapi.UpdateNamespace{Eviction: "allkeys-lru", Limits: map[string]*adminapi.SetLimit{"keys": {Hard: 100}}}
	_, err := c.meta.Admin().UpdateNamespace(c.Context(), c.name, update, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(c.T, err)
	cluster.WaitFor(c.T, func() bool {
		c.addCanaries()
		stats, err := c.sources[0].Info(c.Context(), "stats").Result()
		return err == nil && !strings.Contains(stats, "evicted_keys:0")
	})
}

// finishAndCompare finishes the copy while the writer is still running.
func (c *copiedTenant) finishAndCompare() {
	c.addCanaries()
	c.batchesLeft.Store(batchesPerFinish)
	c.target.finish()
	c.stopWriter()
	time.Sleep(briefLifetime) // No key may expire during the comparison.
	keys := 0
	for db := range copiedDatabases + 1 {
		want := dataset.Contents(c.T, c.source(db))
		dataset.WantContents(c.T, dataset.Contents(c.T, c.target.client(db)), want)
		keys += len(want)
	}
	if keys == 0 {
		c.Fatalf("%s has no keys", c.name)
	}
	c.Logf("%s and its copy have the same %d keys, after %d writes of canaries", c.name, keys, c.serial)
}
