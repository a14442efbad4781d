package recovery

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var largeListMiB = flag.Int("large.list", 20, "MiB of the list that TestCloneLargeValues copies")

// A node with little memory can copy its large keys with `ns clone --only`.
func TestCloneLargeValues(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	p, ctx := cluster.StartServer(t, "--memory", "1GiB"), t.Context()
	patient := func(o *redis.Options) { o.ReadTimeout, o.WriteTimeout = time.Minute, time.Minute }
	from, to := p.Redis(p.CreateNamespace("from"), patient), p.Redis(p.CreateNamespace("to"), patient)
	element := func(i int) string { return strings.Repeat(fmt.Sprintf("%08d", i), 1<<17) }
	for i := range *largeListMiB {
		cluster.Must(t, from.RPush(ctx, "large:list", element(i)).Err())
	}
	members := make([]redis.Z, 130_000)
	for i := range members {
		members[i] = redis.Z{Score: float64(i), Member: fmt.Sprint("member:", i)}
	}
	cluster.Must(t, from.ZAdd(ctx, "large:zset", members...).Err())
	cluster.Must(t, from.Set(ctx, "large:string", strings.Repeat(element(7), 3), 0).Err())

	p.MustCLI("ns", "clone", "from", "to", "--only", "large:*")

	if n := to.LLen(ctx, "large:list").Val(); n != int64(*largeListMiB) {
		t.Fatalf("the list has %d elements", n)
	}
	for i := range *largeListMiB {
		if to.LIndex(ctx, "large:list", int64(i)).Val() != element(i) {
			t.Fatalf("element %d differs", i)
		}
	}
	for _, key := range []string{"large:zset", "large:string"} {
		dump, err := to.Dump(ctx, key).Result()
		if cluster.Must(t, err); dump != from.Dump(ctx, key).Val() {
			t.Errorf("%s differs", key)
		}
		cluster.Must(t, to.Restore(ctx, key+":again", 0, dump).Err())
	}
}

// A client that is blocked on an empty list is woken when a restore of its namespace fills the list.
func TestRestoreWakesBlockedClient(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p, ctx := cluster.StartServer(t), t.Context()
		token := p.CreateNamespace("queue")
		c := p.Redis(token)
		cluster.Must(t, p.Redis(p.CreateNamespace("full")).RPush(ctx, "jobs", "one").Err())
		popped := make(chan *redis.StringSliceCmd, 1)
		go func() { popped <- p.Redis(token).BLPop(ctx, time.Minute, "jobs") }()
		cluster.WaitFor(t, func() bool { return strings.Contains(c.Info(ctx, "clients").Val(), "blocked_clients:1") })
		p.MustCLI("ns", "clone", "full", "queue")
		if got, err := (<-popped).Result(); err != nil || got[1] != "one" {
			t.Errorf("BLPOP answers %q, %v", got, err)
		}
	})
}
