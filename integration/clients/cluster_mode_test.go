package clients

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestClientsFollowPrimary checks that clients find their primary, and follow it without a restart. With -sentinel.failovers,
// primaries are also killed.
func TestClientsFollowPrimary(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 0, 0)
	refusing := joinSentinels(groups[0], "shop", "--replica-writes", "refuse", "--sentinel-names", "mymaster,jobs")
	forwarding := joinSentinels(groups[1], "queues")
	t.Run("cluster clients", func(t *testing.T) { clusterClientsFollowPrimary(t, groups[1], groups[0].Primary()) })
	t.Run("Sentinel workers", func(t *testing.T) { workersFollowPrimary(t, groups[1], forwarding) })
	t.Run("Sentinel clients", func(t *testing.T) { sentinelClientsFollowPrimary(t, groups[0], refusing) })
}

// clusterClientsFollowPrimary gives Redis Cluster clients a seed in another group. A planned change must not cause any error.
func clusterClientsFollowPrimary(t *testing.T, g *cluster.Group, seed *cluster.Process) {
	token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "clustered", Group: g.ID, ClusterMode: true})
	g.AwaitInSync()
	clients := clusterFollowers(t, seed.RESPAddr, token)
	unblock := blockOnList(t, seed.RESPAddr, token)
	for round, primary := range primaries(g) {
		writeWithAll(t, clients, fmt.Sprint("round-", round), primary, token)
	}
	g.AwaitInSync()
	unblock()
	for _, n := range append(g.Nodes, seed) {
		checkCluster(t, n, token)
	}
}

// blockOnList starts a BLPOP. The returned function pushes an element, and requires that the BLPOP gets it. go-redis
// follows three redirections by default, so the BLPOP is repeated after a MOVED.
func blockOnList(t *testing.T, seed, token string) (unblock func()) {
	t.Helper()
	c, _ := clusterClients(t, seed, token)
	popped := make(chan error, 1)
	go func() {
		for {
			err := c.BLPop(t.Context(), 0, "queue").Err()
			if !redis.HasErrorPrefix(err, "MOVED") && (err == nil || *sentinelFailovers == 0 || t.Context().Err() != nil) {
				popped <- err
				return
			}
		}
	}()
	return func() {
		t.Helper()
		cluster.Must(t, persist(t.Context(), func(ctx context.Context) error { return c.LPush(ctx, "queue", "job").Err() }))
		select {
		case err := <-popped:
			cluster.Must(t, err)
		case <-time.After(cluster.ReadyWait):
			t.Error("BLPOP is still blocked")
		}
	}
}

// writeWithAll has each client write a key, and checks that the primary gets it. A write that went to the former primary
// arrives by replication.
func writeWithAll(t *testing.T, clients []follower, step string, primary *cluster.Process, token string) {
	t.Helper()
	for _, f := range clients {
		key := strings.ReplaceAll(f.name, " ", "-") + ":" + step
		if err := f.set(key); err != nil {
			t.Fatalf("%s: %v", key, err)
		}
		primary.RetryUntil("having "+key, func(ctx context.Context) error {
			_, err := primary.Do(ctx, token, "GET", key)
			return err
		})
	}
}

// checkCluster requires that redis-cli --cluster check accepts the cluster as one node describes it.
func checkCluster(t *testing.T, n *cluster.Process, token string) {
	t.Helper()
	if !cluster.Has(t, "redis-cli", "redis-cli", "--version") {
		return
	}
	out := client(t, "", []string{"REDISCLI_AUTH=" + token}, "redis-cli", "--cluster", "check", n.RESPAddr)
	for _, want := range []string{"keys in 1 masters", "[OK] All nodes agree about slots configuration", "[OK] All 16384 slots covered"} {
		if !strings.Contains(out, want) {
			t.Errorf("redis-cli --cluster check %s doesn't print %q:\n%s", n.RESPAddr, want, out)
		}
	}
}

// clusterFollowers returns the Redis Cluster clients that are installed. They retry only if the test kills nodes.
func clusterFollowers(t *testing.T, seed, token string) []follower {
	t.Helper()
	var retry time.Duration
	if *sentinelFailovers > 0 {
		retry = cluster.ReadyWait
	}
	goFollower := func(name string, set func(ctx context.Context, key string) error) follower {
		return follower{name, func(key string) error {
			if retry == 0 {
				return set(t.Context(), key)
			}
			return persist(t.Context(), func(ctx context.Context) error { return set(ctx, key) })
		}}
	}
	goRedis, rueidisClient := clusterClients(t, seed, token)
	clients := []follower{
		goFollower("go-redis", func(ctx context.Context, key string) error {
			_, err := goRedis.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, key, "v", 0).Err() })
			return err
		}),
		goFollower("rueidis", func(ctx context.Context, key string) error {
			return rueidisClient.Do(ctx, rueidisClient.B().Set().Key(key).Value("v").Build()).Error()
		}),
	}
	if cluster.Has(t, "redis-cli", "redis-cli", "--version") {
		host, port, _ := net.SplitHostPort(seed)
		clients = append(clients, goFollower("redis-cli", func(ctx context.Context, key string) error {
			out, err := exec.CommandContext(ctx, "redis-cli", "-c", "-h", host, "-p", port, "--no-auth-warning", "-a", token, "SET", key, "v").CombinedOutput()
			if err != nil || string(out) != "OK\n" {
				return fmt.Errorf("redis-cli printed %q: %w", out, err)
			}
			return nil
		}))
	}
	if cluster.Has(t, "python3-redis", pythonHas("redis.cluster")...) {
		env := []string{"SEED=" + seed, "REDIS_TOKEN=" + token, fmt.Sprint("RETRY_SECONDS=", retry.Seconds())}
		clients = append(clients, follower{"redis-py", startDialogue(t, env, python, programs+"/cluster_mode.py").ask})
	}
	return clients
}

// clusterClients connects go-redis and rueidis. Only their timeouts and dialers differ from the defaults.
func clusterClients(t *testing.T, seed, token string) (*redis.ClusterClient, rueidis.Client) {
	t.Helper()
	options := &redis.ClusterOptions{Addrs: []string{seed}, Password: token, ReadTimeout: cluster.ReadyWait, Dialer: cluster.Dial}
	if *sentinelFailovers > 0 { // A refused connection doesn't make go-redis ask for the slots again.
		options.ClusterStateReloadInterval = time.Second
	}
	goRedis := redis.NewClusterClient(options)
	t.Cleanup(func() { _ = goRedis.Close() })
	rueidisClient, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{seed}, Password: token, ConnWriteTimeout: cluster.ReadyWait, DialCtxFn: dialForRueidis,
	})
	cluster.Must(t, err)
	t.Cleanup(rueidisClient.Close)
	if mode := rueidisClient.Mode(); mode != rueidis.ClientModeCluster {
		t.Fatalf("rueidis is in the mode %s", mode)
	}
	return goRedis, rueidisClient
}

func dialForRueidis(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
	return cluster.Dial(ctx, "tcp", addr)
}
