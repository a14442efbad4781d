package clients

import (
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
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

var moves = flag.Int("moves", 4, "moves of a namespace that cluster clients and workers go through")

// load is a client that repeats one operation. n counts its earlier operations.
type load struct {
	name string
	do   func(n int) error
}

// moveUnderLoad moves the namespace shop, which group 1 owns, back and forth while every load runs.
func moveUnderLoad(t *testing.T, meta *cluster.Process, loads []load) {
	t.Helper()
	changeUnderLoad(t, loads, *moves, func(move int) { meta.MustCLI("ns", "move", "shop", "--to", strconv.Itoa(1+move%2)) })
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

// TestClusterClientsFollowMoves checks that Redis Cluster clients see no error during moves, and that no increment is
// lost or doubled.
func TestClusterClientsFollowMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1)
	meta, seed := groups[0].Meta, groups[0].Nodes[0]
	token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "shop", Group: 1, ClusterMode: true})
	goRedis, rueidisClient := clusterClients(t, seed.RESPAddr, token)
	counter := func(name string, incr func() (int64, error)) load {
		return load{name, func(n int) error {
			got, err := incr()
			if err == nil && got != int64(n+1) {
				err = fmt.Errorf("INCR returned %d", got)
			}
			return err
		}}
	}
	loads := []load{
		counter("go-redis INCR", func() (int64, error) { return goRedis.Incr(t.Context(), "a").Result() }),
		counter("rueidis INCR", func() (int64, error) {
			return rueidisClient.Do(t.Context(), rueidisClient.B().Incr().Key("b").Build()).AsInt64()
		}),
	}
	for _, f := range clusterFollowers(t, seed.RESPAddr, token) {
		loads = append(loads, load{f.name, func(n int) error { return f.set(fmt.Sprint(f.name, ":", n%100)) }})
	}
	unblock := blockOnList(t, seed.RESPAddr, token)
	moveUnderLoad(t, meta, loads)
	unblock()
	checkCluster(t, seed, token)
}

// TestSentinelFollowsMove checks what a node of group 2 tells Sentinel clients about a namespace of group 1 that moves.
func TestSentinelFollowsMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups, own := cluster.StartGroups(t, 1, 0), porttest.Addr(t)
	first, second := groups[0].Nodes[0], groups[1].Join("--sentinel-addr", own)
	token := groups[0].CreateNamespace("shop")
	ask := func(addr, password, want string) *redis.SentinelClient {
		t.Helper()
		c := redis.NewSentinelClient(&redis.Options{Addr: addr, Password: password, ReadTimeout: cluster.ReadyWait})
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
}
