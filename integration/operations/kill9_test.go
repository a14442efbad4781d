package operations

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// For more rounds:
//
//	ATOLL_LONG=1 go test ./integration/operations -run TestKill9 -kill9.rounds 200 -v -timeout 60m
var kill9Rounds = flag.Int("kill9.rounds", 10, "kills in TestKill9")

const (
	kill9Clients = 8
	kill9Keys    = 30 // Per client.
	kill9Verify  = 5  // rounds between two checks of the directory
)

// TestKill9 kills the server at random times while clients write to `async` and `local` namespaces. After each restart it compares the
// data with a model: every acknowledged write must be there, and nothing else except each client's one command in flight. Every few rounds
// `debug verify` checks the directory before the restart.
func TestKill9(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	server := cluster.StartServer(t, "--write-buffer", "1MiB", "--log-segment", "1MiB", "--log-retain", "2MiB")
	clients := kill9Tenants(t, server, rng)
	rounds := *kill9Rounds
	var worst, sum time.Duration
	checks, total := 0, 0
	for round := range rounds {
		wait := time.Duration(5+rng.IntN(600)) * time.Millisecond
		total += kill9Load(t, server, clients, wait)
		if round%kill9Verify == kill9Verify-1 || round == rounds-1 {
			if v := server.VerifyDataDir(); len(v.Findings) > 0 {
				t.Fatalf("seed %d, round %d: %+v", seed, round, v.Findings)
			}
			checks++
		}
		began := time.Now()
		server.Restart()
		took := time.Since(began)
		worst, sum = max(worst, took), sum+took
		for _, c := range clients {
			c.check(t, server, fmt.Sprintf("seed %d, round %d", seed, round))
		}
		if t.Failed() {
			return
		}
	}
	t.Logf("%d kills, %d acknowledged writes, %d checks of the directory, a restart took %v on average, the longest %v",
		rounds, total, checks, (sum / time.Duration(rounds)).Round(time.Millisecond), worst.Round(time.Millisecond))
}

// kill9Tenants creates two clients for each namespace, each with its own database.
func kill9Tenants(t *testing.T, server *cluster.Process, rng *rand.Rand) (clients []*kill9Client) {
	t.Helper()
	for i := range kill9Clients / 2 {
		name, d := fmt.Sprintf("ns%d", i), "async"
		if i%2 == 1 {
			d = "local"
		}
		token := server.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Durability: d})
		for db := range 2 {
			clients = append(clients, &kill9Client{
				name: fmt.Sprintf("%s/%d", name, db), token: token, db: db,
				rng: rand.New(rand.NewPCG(rng.Uint64(), 2)), keys: map[string]kill9Value{},
			})
		}
	}
	return clients
}

// kill9Load runs all clients until the process is killed, and returns how many writes were acknowledged.
func kill9Load(t *testing.T, server *cluster.Process, clients []*kill9Client, wait time.Duration) (writes int) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var acknowledged atomic.Int64
	var wg sync.WaitGroup
	for _, c := range clients {
		wg.Go(func() {
			if err := c.run(ctx, server, &acknowledged); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		})
	}
	// The random delay begins with the first write, which may take long on a busy machine.
	cluster.WaitFor(t, func() bool { return acknowledged.Load() > 0 })
	select {
	case <-time.After(wait):
	case <-server.Exited:
		t.Errorf("it ended by itself: %v\n%s", server.ExitErr, cluster.Tail(server.Log()))
	}
	server.Kill()
	wg.Wait()
	return int(acknowledged.Load())
}

// kill9Value is the model of one key. The field that is set says whether it is a string, a hash or a sorted set.
type kill9Value struct {
	text   string
	fields map[string]string
	scores map[string]float64
	expire time.Time // Zero means never.
}

func (v kill9Value) clone() kill9Value {
	v.fields = maps.Clone(v.fields)
	v.scores = maps.Clone(v.scores)
	return v
}

// kill9Client owns one database of one namespace, so that no other client affects its model.
type kill9Client struct {
	name, token string
	db          int
	rng         *rand.Rand
	keys        map[string]kill9Value
	pending     map[string]kill9Value // The model if the command in flight was applied. It is nil if there is no such command.
	next        int
}

// run writes until the connection breaks. It returns an error only if the server refuses a command.
func (c *kill9Client) run(ctx context.Context, server *cluster.Process, acknowledged *atomic.Int64) error {
	conn := server.Redis(c.token, func(o *redis.Options) { o.DB, o.PoolSize = c.db, 1 })
	defer conn.Close()
	for {
		args, after := c.command()
		c.pending = after
		err := conn.Do(ctx, args...).Err()
		var refused redis.Error
		switch {
		case err == nil || errors.Is(err, redis.Nil):
			c.keys, c.pending = after, nil
			acknowledged.Add(1)
		case errors.As(err, &refused):
			c.pending = nil
			return fmt.Errorf("%v: %w", args, err)
		default: // the process was killed
			if neverSent(err) {
				c.pending = nil
			}
			return nil
		}
	}
}

// neverSent reports whether err is a failure to connect.
func neverSent(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// kill9Script runs the commands in its arguments. Each command is preceded by its number of words.
const kill9Script = `local i = 1
while i <= #ARGV do
  local n = tonumber(ARGV[i])
  redis.call(unpack(ARGV, i + 1, i + n))
  i = i + n + 1
end`

// command chooses a command, or a script that runs two, and returns it with the resulting model.
func (c *kill9Client) command() (args []any, after map[string]kill9Value) {
	if c.rng.IntN(5) > 0 {
		return c.write(c.keys)
	}
	first, between := c.write(c.keys)
	second, after := c.write(between)
	args = []any{"EVAL", kill9Script, 0}
	if c.rng.IntN(2) == 0 && len(first) > 1 && len(second) > 1 { // FLUSHDB has no key
		args = []any{"EVAL", kill9Script, 2, first[1], second[1]}
	}
	args = append(append(args, len(first)), first...)
	return append(append(args, len(second)), second...), after
}

// write chooses one command, and returns it with the model that results from applying it to keys.
func (c *kill9Client) write(keys map[string]kill9Value) (args []any, after map[string]kill9Value) {
	c.next++
	after = maps.Clone(keys)
	kind := c.rng.IntN(4)
	key := fmt.Sprintf("%s:%d", []string{"s", "n", "h", "z"}[kind], c.rng.IntN(kill9Keys/4))
	v := keys[key].clone()
	switch n := c.rng.IntN(100); {
	case n == 0:
		return []any{"FLUSHDB"}, map[string]kill9Value{}
	case n < 12:
		delete(after, key)
		return []any{"DEL", key}, after
	case n < 18:
		if _, ok := keys[key]; ok {
			v.expire = time.Now().Add(time.Hour + time.Duration(c.next)*time.Second).Truncate(time.Millisecond)
			after[key] = v
			return []any{"PEXPIREAT", key, v.expire.UnixMilli()}, after
		}
	}
	switch kind {
	case 0:
		v = kill9Value{text: strings.Repeat("v", c.rng.IntN(3000)) + strconv.Itoa(c.next)}
		args = []any{"SET", key, v.text}
	case 1:
		n, _ := strconv.Atoi(v.text)
		v.text = strconv.Itoa(n + 1)
		args = []any{"INCR", key}
	case 2:
		if v.fields == nil {
			v.fields = map[string]string{}
		}
		args = []any{"HSET", key}
		for range 1 + c.rng.IntN(5) {
			f, x := fmt.Sprintf("f%d", c.rng.IntN(300)), strconv.Itoa(c.next)
			v.fields[f] = x
			args = append(args, f, x)
		}
	case 3:
		if v.scores == nil {
			v.scores = map[string]float64{}
		}
		args = []any{"ZADD", key}
		for range 1 + c.rng.IntN(5) {
			m, x := fmt.Sprintf("m%d", c.rng.IntN(300)), float64(c.rng.IntN(1000))/4
			v.scores[m] = x
			args = append(args, x, m)
		}
	}
	after[key] = v
	return args, after
}

// check compares the database with the model, and finds out whether the command in flight was applied.
func (c *kill9Client) check(t *testing.T, server *cluster.Process, when string) {
	t.Helper()
	conn := server.Redis(c.token, func(o *redis.Options) { o.DB, o.PoolSize = c.db, 1 })
	defer conn.Close()
	got, err := kill9Read(t.Context(), conn)
	if err != nil {
		t.Fatalf("%s, %s: %v", when, c.name, err)
	}
	diff := kill9Diff(got, c.keys)
	if diff != "" && c.pending != nil {
		if other := kill9Diff(got, c.pending); other == "" {
			c.keys, diff = c.pending, ""
		} else {
			diff += "; or with the command under way: " + other
		}
	}
	if diff != "" {
		t.Errorf("%s, %s: %s", when, c.name, diff)
	}
	c.pending = nil
	if n, err := conn.DBSize(t.Context()).Result(); err != nil || n != int64(len(c.keys)) {
		t.Errorf("%s, %s: DBSIZE is %d, %v, and there are %d keys", when, c.name, n, err, len(c.keys))
	}
}

// kill9Read reads a whole database.
func kill9Read(ctx context.Context, conn *redis.Client) (map[string]kill9Value, error) {
	keys, err := conn.Keys(ctx, "*").Result()
	if err != nil {
		return nil, err
	}
	slices.Sort(keys)
	all := make(map[string]kill9Value)
	for _, k := range keys {
		var v kill9Value
		switch k[0] {
		case 's', 'n':
			v.text, err = conn.Get(ctx, k).Result()
		case 'h':
			v.fields, err = conn.HGetAll(ctx, k).Result()
		case 'z':
			var list []redis.Z
			list, err = conn.ZRangeWithScores(ctx, k, 0, -1).Result()
			v.scores = map[string]float64{}
			for _, z := range list {
				v.scores[fmt.Sprint(z.Member)] = z.Score
			}
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", k, err)
		}
		ms, err := conn.Do(ctx, "PEXPIRETIME", k).Int64()
		if err != nil {
			return nil, fmt.Errorf("read the expiry of %s: %w", k, err)
		}
		if ms > 0 {
			v.expire = time.UnixMilli(ms)
		}
		all[k] = v
	}
	return all, nil
}

// kill9Diff describes the first difference between two databases. It returns "" if they are equal.
func kill9Diff(got, want map[string]kill9Value) string {
	for k, w := range want {
		g, ok := got[k]
		switch {
		case !ok:
			return k + " is missing"
		case g.text != w.text, fmt.Sprint(g.fields) != fmt.Sprint(w.fields), fmt.Sprint(g.scores) != fmt.Sprint(w.scores), !g.expire.Equal(w.expire):
			return fmt.Sprintf("%s is %.300s, want %.300s", k, fmt.Sprint(g), fmt.Sprint(w))
		}
	}
	for k := range got {
		if _, ok := want[k]; !ok {
			return k + " is there, and was deleted or never written"
		}
	}
	return ""
}
