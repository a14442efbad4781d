package operations

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	lifeNamespace = "shop"
	// lifeDataTTL is how long the tenant's keys, fields and samples last. It is no multiple of a step, so none expires during a check.
	lifeDataTTL = 30*oneDay + 3*time.Hour
	// lifeValueBytes is the size of the values that make a leak visible on the disks. They are random, so they can't be compressed.
	lifeValueBytes = 64 << 10
)

// lifeTenant is an application whose data has a constant size, except for a list with a small entry for each round of its work.
type lifeTenant struct {
	t       *testing.T
	regions *cluster.Regions
	token   string
	rounds  []time.Time // When each round was acknowledged.
}

func newLifeTenant(t *testing.T, regions *cluster.Regions) *lifeTenant {
	meta := regions.Metas[0]
	token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: lifeNamespace, Durability: "replicated"})
	primary := regions.Groups[0].Primary()
	primary.AwaitReply(token, fmt.Sprint("TS.CREATE series RETENTION ", lifeDataTTL.Milliseconds()), "OK")
	primary.Answers(meta.CreateNamespace("former"), "SET key value", "OK")
	_, err := meta.Admin().DeleteNamespace(t.Context(), "former")
	cluster.Must(t, err)
	return &lifeTenant{t: t, regions: regions, token: token}
}

func randomValue() []byte {
	value := make([]byte, lifeValueBytes)
	_, _ = rand.Read(value) // It never fails.
	return value
}

// work writes a round through the balancer's port, and checks the data on every node.
func (w *lifeTenant) work() {
	ctx := w.t.Context()
	round := strconv.Itoa(len(w.rounds))
	client := cluster.NewRedis(&redis.Options{Addr: w.regions.Metas[0].BalancerAddr, Password: w.token, MaxRetries: -1, ReadTimeout: cluster.ReadyWait})
	defer client.Close()
	_, err := client.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.Set(ctx, "overwritten", randomValue(), 0)
		p.Set(ctx, "expiring:"+round, round, lifeDataTTL)
		p.HSet(ctx, "fields", round, round)
		p.HExpire(ctx, "fields", lifeDataTTL, round)
		p.Do(ctx, "TS.ADD", "series", time.Now().UnixMilli(), round)
		p.RPush(ctx, "rounds", round)
		p.Do(ctx, "SELECT", 1)
		p.Set(ctx, "flushed", randomValue(), 0)
		p.FlushDB(ctx)
		return nil
	})
	cluster.Must(w.t, err)
	w.rounds = append(w.rounds, time.Now())

	for _, p := range slices.Concat(w.regions.East.Data(), w.regions.West.Data()) {
		awaitSlowly(p, "holding the tenant's data", func(ctx context.Context) error { return w.compare(ctx, p) })
	}
	if time.Since(w.rounds[0]) > 2*oneDay {
		w.regions.Metas[0].AwaitTombstones(0)
	}
}

// roundsBefore returns the number of rounds that were acknowledged before a time.
func (w *lifeTenant) roundsBefore(at time.Time) int {
	count, _ := slices.BinarySearchFunc(w.rounds, at, time.Time.Compare)
	return count
}

// compare returns an error unless a node has all rounds in the list, and exactly the unexpired ones in the other keys.
func (w *lifeTenant) compare(ctx context.Context, p *cluster.Process) error {
	client := cluster.NewRedis(&redis.Options{Addr: p.RESPAddr, Password: w.token, MaxRetries: -1, DisableIdentity: true})
	defer client.Close()
	pipe := client.Pipeline()
	rounds := pipe.LRange(ctx, "rounds", 0, -1)
	keys := pipe.DBSize(ctx)
	fields := pipe.HLen(ctx, "fields")
	samples := pipe.TSRange(ctx, "series", 0, int(time.Now().UnixMilli()))
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	if want := roundNames(len(w.rounds)); !slices.Equal(rounds.Val(), want) {
		return fmt.Errorf("it has the rounds %v, want %d", rounds.Val(), len(want))
	}
	const lastingKeys = 4
	unexpired := len(w.rounds) - w.roundsBefore(time.Now().Add(-lifeDataTTL))
	got := []int{int(keys.Val()) - lastingKeys, int(fields.Val()), len(samples.Val())}
	if slices.Min(got) != unexpired || slices.Max(got) != unexpired {
		return fmt.Errorf("it has %v expiring keys, fields and samples, want %d of each", got, unexpired)
	}
	return nil
}

func roundNames(count int) (names []string) {
	for i := range count {
		names = append(names, strconv.Itoa(i))
	}
	return names
}
