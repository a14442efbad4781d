package clients

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// handshakes lists the commands that client libraries without a Sentinel password send to a Sentinel, according to their sources of August
// 2026. Each row is one connection.
var handshakes = map[string][]string{
	"Lettuce":               {"HELLO 3", "CLIENT SETINFO lib-name Lettuce", "CLIENT SETINFO lib-ver 7.0.0", "SENTINEL get-master-addr-by-name mymaster"},
	"Lettuce with RESP2":    {"PING", "CLIENT SETNAME app", "SENTINEL get-master-addr-by-name mymaster"},
	"Lettuce's topology":    {"HELLO 3 SETNAME app", "SENTINEL master mymaster", "SENTINEL replicas mymaster"},
	"Lettuce's listener":    {"HELLO 3", "PSUBSCRIBE *"},
	"ioredis":               {"HELLO 3", "CLIENT SETINFO LIB-VER 6.0.0", "CLIENT SETINFO LIB-NAME ioredis", "sentinel get-master-addr-by-name mymaster", "sentinel sentinels mymaster"},
	"ioredis for a replica": {"HELLO 3", "sentinel slaves mymaster"},
	"ioredis's listener":    {"HELLO 3", "subscribe +switch-master"},
	"node-redis":            {"HELLO 3", "CLIENT SETINFO LIB-VER 6.0.0", "SENTINEL SENTINELS mymaster", "SENTINEL MASTER mymaster", "SENTINEL REPLICAS mymaster"},
	"node-redis with RESP2": {"CLIENT SETNAME app", "SENTINEL MASTER mymaster"},
	"node-redis's listener": {"HELLO 3", "psubscribe switch-master [-+]sdown +slave +sentinel [-+]odown +slave-reconf-done"},
	"Jedis":                 {"HELLO 3", "CLIENT SETNAME app", "SENTINEL get-master-addr-by-name mymaster", "SUBSCRIBE +switch-master"},
	"Redisson":              {"CLIENT SETNAME app", "PING", "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "SENTINEL SLAVES mymaster", "SENTINEL SENTINELS mymaster", "PING"},
	"Redisson with RESP3":   {"HELLO 3", "PING", "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"},
}

// TestSentinelFromAnotherMachine checks that clients without a Sentinel password connect to a primary on another machine, and switch to the
// new primary when the old one is partitioned from the cluster.
func TestSentinelFromAnotherMachine(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.NeedProgram(t, "redis-server")
	if !inOwnNetwork(t) {
		return
	}
	far := newFarMachine(t)
	g, at := startAcross(t, far)
	at.tenant = &redis.Options{Username: "shop", Password: g.Meta.CreateNamespace("shop")}
	g.AwaitInSync()
	oracle := startSentinelOn(t, far)
	t.Run("handshakes", func(t *testing.T) {
		for name, lines := range handshakes {
			replayHandshake(t, name, lines, oracle, at.resp[0], at.own[0])
		}
	})
	t.Run("other Sentinels", func(t *testing.T) {
		for _, ports := range [][]string{at.resp, at.own} {
			for i, addr := range ports {
				awaitInstances(g.Nodes[i], addr, "SENTINELS", slices.Delete(slices.Clone(ports), i, i+1)...)
			}
		}
	})
	t.Run("cut off", func(t *testing.T) { followFromCutOff(t, far, g, at) })
}

// startSentinelOn starts a Redis Sentinel on the far machine. The primary that it monitors doesn't have to exist.
func startSentinelOn(t *testing.T, far *farMachine) string {
	t.Helper()
	addr, conf := addrAt(t, farClients), filepath.Join(t.TempDir(), "sentinel.conf")
	_, port, _ := net.SplitHostPort(addr)
	primary := strings.Replace(addrAt(t, farClients), ":", " ", 1)
	cluster.Must(t, os.WriteFile(conf, fmt.Appendf(nil, "bind %s\nport %s\nsentinel monitor mymaster %s 2\nsentinel down-after-milliseconds mymaster 3600000\n", farClients, port, primary), 0o600))
	cmd := exec.CommandContext(t.Context(), far.program("redis-server"), conf, "--sentinel", "--dir", filepath.Dir(conf))
	cluster.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	cluster.WaitFor(t, func() bool {
		_, err := askAt(addr, "PING")
		return err == nil
	})
	return addr
}

// replayHandshake sends a handshake to each address. It requires no errors, and the same reply types as from the Redis Sentinel at oracle.
func replayHandshake(t *testing.T, name string, lines []string, oracle string, addrs ...string) {
	t.Helper()
	want, err := askAt(oracle, lines...)
	cluster.Must(t, err)
	for _, addr := range addrs {
		got, err := askAt(addr, lines...)
		cluster.Must(t, err)
		for i, line := range lines {
			newer := strings.HasPrefix(line, "CLIENT SETINFO") // Redis 7.0 doesn't have this command
			if got[i].Kind == '-' || got[i].Kind != want[i].Kind && !newer {
				t.Errorf("%s at %s: %s is answered with\n%s\nand by Redis with\n%s", name, addr, line, got[i], want[i])
			}
		}
	}
}

// followFromCutOff partitions the primary from the cluster, while clients use it as their only or first Sentinel.
func followFromCutOff(t *testing.T, far *farMachine, g *cluster.Group, at sentinels) {
	old := g.Nodes[0]
	if g.AwaitInSync() != 0 { // a stall has caused a failover
		g.Meta.SwitchOverWithRetries(g.IDs[0])
		g.AwaitInSync()
	}
	clients := append(at.programFollowers(t, "", at.resp),
		goRedisFollower(t, "go-redis", at.resp[:1], at.tenant), rueidisFollower(t, "rueidis", at.own[:1], at.tenant, ""))
	for _, f := range clients {
		cluster.Must(t, f.set("before"))
	}
	idle := openSession(t, old.RESPAddr, "AUTH "+at.tenant.Password)
	listener := openSession(t, old.RESPAddr, "SUBSCRIBE +switch-master")

	far.cutOff()
	next := g.Nodes[g.Await("seeing another primary", func(s adminapi.GroupStatus) bool { return s.Primary != g.IDs[0] })]
	for _, addr := range []string{at.resp[0], at.own[0]} {
		awaitInstances(old, addr, "MASTERS")
	}
	old.RetryUntil("answering", func(context.Context) error {
		got, err := askAt(old.RESPAddr, "AUTH "+at.tenant.Password, "SENTINEL get-master-addr-by-name x", "SENTINEL master x", "ROLE", "INFO replication", "HELLO 2")
		if err != nil { // it may have closed the connection
			return err
		}
		if text := fmt.Sprint(got[3:]); got[1].Kind != '_' || got[2].Kind != '-' || strings.Contains(text, `"master"`) || !strings.Contains(text, "role:slave") {
			t.Errorf("the former primary says %v", got)
		}
		return nil
	})
	awaitClosed(t, "an idle client", idle)
	awaitClosed(t, "a listener for +switch-master", listener)
	for _, line := range []string{"SET k v", "GET k"} {
		c := openSession(t, old.RESPAddr, "AUTH "+at.tenant.Password)
		if got, err := c.Do(strings.Fields(line)...); err != nil || !strings.HasPrefix(got[0], "-READONLY") {
			t.Errorf("%s at the former primary: %q, %v", line, got, err)
		}
		awaitClosed(t, "a client that was refused", c)
	}
	for _, f := range clients {
		if err := f.set(f.name); err != nil {
			t.Errorf("%s: %v", f.name, err)
		}
		cluster.WaitFor(t, func() bool {
			n, _ := next.Do(t.Context(), at.tenant.Password, "EXISTS", f.name)
			return n == int64(1)
		})
	}

	far.reconnect()
	old.RetryUntil("forwarding writes", func(ctx context.Context) error {
		_, err := old.Do(ctx, at.tenant.Password, "SET", "k", "v")
		return err
	})
	awaitInstances(old, old.RESPAddr, "MASTERS", next.RESPAddr)
}
