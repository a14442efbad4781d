package clients

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

var moves = flag.Int("moves", 0, "moves of a namespace that cluster clients and workers go through; 0 chooses by the tier")

func moveCount(t *testing.T) int { return cmp.Or(*moves, sizetest.Pick(t, 2, 4)) }

// TestClientsFollowPlacement moves and splits namespaces while client libraries use them.
func TestClientsFollowPlacement(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	first := cluster.StartGroups(t, 1, 1, 1)[0]
	t.Run("moves/cluster clients", func(t *testing.T) { clusterClientsFollowMoves(t, first) })
	t.Run("moves/workers", func(t *testing.T) { workersFollowMoves(t, first) })
	t.Run("splits/cluster clients", func(t *testing.T) { clusterClientsFollowSplits(t, first) })
	t.Run("splits/workers", func(t *testing.T) { workersFollowSplits(t, first) })
}

// load is a client that repeats one operation. n counts its earlier operations.
type load struct {
	name string
	do   func(n int) error
}

// moveUnderLoad moves a namespace of group 1 back and forth while every load runs.
func moveUnderLoad(t *testing.T, meta *cluster.Process, name string, loads []load) {
	t.Helper()
	changeUnderLoad(t, loads, moveCount(t), func(move int) { meta.MustCLI("ns", "move", name, "--to", strconv.Itoa(1+move%2)) })
}

// changeUnderLoad calls change with 1 to changes while every load runs. Each load completes an operation between any two
// changes, and none may fail.
func changeUnderLoad(t *testing.T, loads []load, changes int, change func(n int)) {
	t.Helper()
	var running sync.WaitGroup
	var stop atomic.Bool
	counts := make([]atomic.Int64, len(loads))
	for i, l := range loads {
		running.Go(func() {
			for ; !stop.Load(); counts[i].Add(1) {
				if err := l.do(int(counts[i].Load())); err != nil {
					t.Errorf("%s, operation %d: %v", l.name, counts[i].Load(), err)
					stop.Store(true)
					return
				}
			}
		})
	}
	finish := func() { stop.Store(true); running.Wait() }
	defer finish()
	for n := 0; n <= changes && !stop.Load(); n++ {
		if n > 0 {
			change(n)
		}
		for i := range loads {
			for before := counts[i].Load(); counts[i].Load() < before+2 && !stop.Load(); { // Operations have their own timeouts.
				time.Sleep(cluster.PollEvery)
			}
		}
	}
	finish()
	done := make(map[string]int64)
	for i, l := range loads {
		done[l.name] = counts[i].Load()
	}
	t.Logf("operations during %d changes: %v", changes, done)
}

// clusterClientsFollowMoves checks that Redis Cluster clients see no error during moves, and that no increment is
// lost or doubled.
func clusterClientsFollowMoves(t *testing.T, g *cluster.Group) {
	const name = "moved-cluster"
	seed := g.Nodes[0]
	token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Group: 1, ClusterMode: true})
	loads := counterLoads(t, seed.RESPAddr, token)
	for _, f := range clusterFollowers(t, seed.RESPAddr, token) {
		loads = append(loads, load{f.name, func(n int) error { return f.set(fmt.Sprint(f.name, ":", n%100)) }})
	}
	unblock := blockOnList(t, seed.RESPAddr, token)
	moveUnderLoad(t, g.Meta, name, loads)
	unblock()
	checkCluster(t, seed, token)
}

// TestSentinelFollowsMove checks what a node of group 2 tells Sentinel clients about a namespace of group 1 that moves.
func TestSentinelFollowsMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups, own := cluster.StartGroups(t, 1, 0), porttest.Addr(t)
		first, second := groups[0].Nodes[0], groups[1].Join("--sentinel-addr", own)
		token := groups[0].CreateNamespace("shop")
		ask := func(addr, password, want string) *redis.SentinelClient {
			t.Helper()
			c := redis.NewSentinelClient(&redis.Options{Addr: addr, Password: password, Dialer: cluster.Dial})
			t.Cleanup(func() { _ = c.Close() })
			if got, err := c.GetMasterAddrByName(t.Context(), "shop").Result(); err != nil || net.JoinHostPort(got[0], got[1]) != want {
				t.Fatalf("%s, with a token %t: %v, %v, want %s", addr, password != "", got, err, want)
			}
			return c
		}
		ask(own, "", second.RESPAddr)
		ask(second.RESPAddr, "", second.RESPAddr)
		ask(second.RESPAddr, token, first.RESPAddr)
		events := ask(own, token, first.RESPAddr).Subscribe(t.Context(), "+switch-master")
		defer events.Close()
		_, err := events.ReceiveTimeout(t.Context(), cluster.ReadyWait)
		cluster.Must(t, err)

		groups[0].Meta.MustCLI("ns", "move", "shop", "--to", "2")
		want := strings.ReplaceAll("shop "+first.RESPAddr+" "+second.RESPAddr, ":", " ")
		for told := ""; told != want; {
			m, err := events.ReceiveTimeout(t.Context(), cluster.ReadyWait)
			cluster.Must(t, err)
			told = m.(*redis.Message).Payload
		}
		ask(own, token, second.RESPAddr)
	})
}
