package sessions

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// balancedGroup is a group of three nodes with listeners for balancers, and a namespace.
type balancedGroup struct {
	*cluster.Group
	token   string
	primary int
}

func startBalanced(t *testing.T, args ...string) *balancedGroup {
	t.Helper()
	g := &balancedGroup{Group: cluster.StartBalancedGroup(t, 3, args...)}
	g.primary = g.AwaitInSync()
	g.token = g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "shop", Durability: "replicated"})
	return g
}

// open connects to the listener for balancers of node i.
func (g *balancedGroup) open(t *testing.T, i int) cluster.Session {
	t.Helper()
	return cluster.OpenSession(t, &cluster.Process{RESPAddr: g.Nodes[i].BalancerAddr}, g.token)
}

// openAll connects to each node's listener for balancers, and runs Session.expect on each connection.
func (g *balancedGroup) openAll(t *testing.T, pairs ...string) (list []cluster.Session) {
	t.Helper()
	for i := range g.Nodes {
		list = append(list, g.open(t, i))
		list[i].Expect(pairs...)
	}
	return list
}

// switchOver makes the next node the primary.
func (g *balancedGroup) switchOver() {
	g.primary = (g.AwaitInSync() + 1) % len(g.Nodes)
	g.Meta.SwitchOverTo(g.IDs[g.primary])
}

// awaitNamed waits until the primary has n sessions with the name.
func (g *balancedGroup) awaitNamed(t *testing.T, name string, n int) {
	t.Helper()
	direct := cluster.OpenSession(t, g.Nodes[g.primary], g.token)
	defer direct.Close()
	cluster.WaitFor(t, func() bool { return strings.Count(direct.Ask("CLIENT LIST"), " name="+name+" ") == n })
}

// TestBalancedSessions takes sessions in every state through switchovers. Each state is entered through each node: the old
// primary, the new one and a third.
func TestBalancedSessions(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := startBalanced(t, "--replica-writes", "refuse") // No command may depend on forwarding.
		t.Run("who is handed off", g.testWhoIsHandedOff)
		t.Run("states", g.testStates)
		t.Run("messages", g.testMessages)
		t.Run("shutdown", g.testShutdown)
	})
}

func (g *balancedGroup) testWhoIsHandedOff(t *testing.T) {
	clustered := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "clustered", ClusterMode: true})
	for i, n := range g.Nodes {
		role := map[bool]string{true: "master", false: "slave"}[i == g.primary]
		s := cluster.OpenSession(t, &cluster.Process{RESPAddr: n.BalancerAddr}, "")
		s.Expect("GET k", "NOAUTH", "AUTH "+g.token, "OK", "ROLE", "master", "AUTH "+g.Meta.AdminToken(), "OK", "ROLE", role)
		s.Expect("AUTH "+clustered, "OK", "INCR n", strconv.Itoa(i+1))
		cluster.OpenSession(t, n, g.token).Expect("ROLE", role)
	}
}

func (g *balancedGroup) testStates(t *testing.T) {
	idle := g.openAll(t, "CLIENT SETNAME idle", "OK", "SELECT 3", "OK", "SET db three", "OK")
	inMulti := g.openAll(t, "MULTI", "OK", "INCR queued", "QUEUED")
	watching := g.openAll(t, "WATCH w", "OK")
	tracking := g.openAll(t, "HELLO 3", "proto 3", "CLIENT TRACKING on", "OK")
	sentinel := g.open(t, g.primary)
	sentinel.Expect("SUBSCRIBE +switch-master", "subscribe")
	waiting := g.open(t, g.primary)
	waitingID := waiting.Ask("CLIENT ID")
	waiting.SendInline("WAIT 9 0\r\n")
	blocked, partial := g.openAll(t), g.openAll(t)
	for i := range g.Nodes {
		blocked[i].SendInline("BLPOP jobs 0\r\nECHO behind\r\n")
		partial[i].SendInline("*2\r\n$4\r\nECHO\r\n$5\r\nwh")
	}
	for range 2 {
		g.open(t, 0).Await("INFO clients", "blocked_clients:4\r")
		g.switchOver()
		g.awaitNamed(t, "idle", 3)
	}
	g.open(t, 0).Await("CLIENT UNBLOCK "+waitingID, "1")
	if got := waiting.Next(); strings.HasPrefix(got, "-") {
		t.Errorf("WAIT got %q", got)
	}
	if got := sentinel.Next(); !strings.HasPrefix(got, "message +switch-master ") {
		t.Errorf("a Sentinel client got %q", got)
	}
	for i := range g.Nodes {
		idle[i].Expect("ROLE", "master", "GET db", "three")
		inMulti[i].Expect("INCR queued", "QUEUED", "EXEC", fmt.Sprint(2*i+1, 2*i+2))
		watching[i].Expect("MULTI", "OK", "SET w 1", "QUEUED", "EXEC", "(nil)")
		tracking[i].ExpectClosed()
		partial[i].Expect("ole", "whole")
	}
	g.open(t, 0).Expect("RPUSH jobs j j j", "3")
	for _, s := range blocked {
		s.RequireNext("jobs j", "behind")
	}
}

// testMessages checks that subscribers get each message once and in order, while the primary changes.
func (g *balancedGroup) testMessages(t *testing.T) {
	subscribers := g.openAll(t, "CLIENT SETNAME listener", "OK", "SUBSCRIBE news", "subscribe news 1")
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	publisher := cluster.NewRedis(&redis.Options{Addr: g.Nodes[0].BalancerAddr, Password: g.token, MaxRetries: -1, ReadTimeout: cluster.ReadyWait})
	running.Go(func() {
		defer publisher.Close()
		for n := 0; ctx.Err() == nil; n++ {
			if err := publisher.Publish(t.Context(), "news", n).Err(); err != nil {
				t.Errorf("PUBLISH %d: %v", n, err)
				break
			}
		}
		publisher.Publish(t.Context(), "news", "end")
	})
	for i, s := range subscribers {
		running.Go(func() {
			for n := 0; ; n++ {
				words, err := s.Reply()
				if got := strings.Join(words, " "); got != "message news "+strconv.Itoa(n) {
					if got != "message news end" {
						t.Errorf("the subscriber at node %d got %q, %v, want message %d", i, got, err, n)
					}
					return
				}
			}
		})
	}
	for _, manner := range slices.Repeat([]machinetest.Manner{machinetest.Slow, machinetest.Works}, sizetest.Pick(t, 3, 6)) {
		// Over a slow link, the third node's subscriber reaches the new primary after the publisher.
		link := g.Nodes[(g.primary+2)%3].LinkTo(g.Nodes[(g.primary+1)%3])
		link.Set(manner)
		g.switchOver()
		g.awaitNamed(t, "listener", 3)
		link.Set(machinetest.Works)
	}
}

// testShutdown stops the primary, which switches over first. The sessions that have entered through other nodes stay open.
func (g *balancedGroup) testShutdown(t *testing.T) {
	old := g.AwaitInSync()
	entry := (old + 1) % len(g.Nodes)
	idle, subscribed, blocked := g.open(t, entry), g.open(t, entry), g.open(t, entry)
	subscribed.Expect("SUBSCRIBE last", "subscribe")
	blocked.SendInline("BLPOP last 0\r\n")
	idle.Await("INFO clients", "blocked_clients:1\r")
	g.Nodes[old].Stop()
	idle.Expect("RPUSH last job", "1", "PUBLISH last word", "")
	blocked.RequireNext("last job")
	subscribed.RequireNext("message last word")
}

// TestP12PoolBehindHAProxy reads each write on the other connections of a pool, through switchovers and a failover.
func TestP12PoolBehindHAProxy(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.NeedProgram(t, "haproxy")
	cluster.TolerateStalls(t)
	g := startBalanced(t, "--trusted-proxies", "127.0.0.1")
	addr := cluster.StartHAProxy(t, "send-proxy-v2", g.Nodes[0].BalancerAddr, g.Nodes[1].BalancerAddr, g.Nodes[2].BalancerAddr)
	connect := func() *redis.Client {
		return cluster.NewRedis(&redis.Options{Addr: addr, Password: g.token, MaxRetries: -1, PoolSize: 6, PoolFIFO: true, ReadTimeout: cluster.ReadyWait})
	}
	pool := connect()
	defer pool.Close()

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	var rounds atomic.Int64
	var killed atomic.Bool
	for worker := range 6 {
		running.Go(func() {
			for key := fmt.Sprint("n", worker); ctx.Err() == nil; {
				written, err := pool.Incr(t.Context(), key).Result()
				read := written
				if err == nil {
					read, err = pool.Get(t.Context(), key).Int64()
				}
				switch {
				case err == nil && read >= written:
					rounds.Add(1)
				case err == nil || err == redis.Nil || !killed.Load() || strings.HasPrefix(err.Error(), "READONLY"):
					t.Errorf("read %d after the write of %d: %v", read, written, err)
					stop()
				}
			}
		})
	}
	work := func() {
		enough := rounds.Load() + 300
		cluster.WaitFor(t, func() bool { return rounds.Load() > enough || ctx.Err() != nil })
	}
	for range 12 {
		work()
		g.switchOver()
		// A node shows its sessions each other's writes, so only a connection that has come later can reveal that the pool has
		// stayed behind.
		late := connect()
		for range 50 {
			written, err := late.Incr(t.Context(), "late").Result()
			cluster.Must(t, err)
			if read, err := pool.Get(t.Context(), "late").Int64(); read != written {
				t.Fatalf("read %d after a new connection's write of %d: %v", read, written, err)
			}
		}
		late.Close()
	}
	work()
	killed.Store(true)
	old := g.AwaitInSync()
	g.KillPrimary(old)
	work()
	g.Nodes[old].Restart()
	g.switchOver()
	work()
	stop()
	running.Wait()

	// A scan continues on another connection each time.
	for i := range 50 {
		cluster.Must(t, pool.Set(t.Context(), fmt.Sprint("scan", i), 1, 0).Err())
	}
	found := 0
	keys := pool.Scan(t.Context(), 0, "scan*", 3).Iterator()
	for range keys.Vals(t.Context()) {
		found++
	}
	if found != 50 || keys.Err() != nil {
		t.Errorf("SCAN found %d of 50 keys: %v", found, keys.Err())
	}
}
