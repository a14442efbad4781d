package speed

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// syncSteps are the messages that a joining node logs, in order.
var syncSteps = []string{"atoll runs", "joined the cluster", "a full sync is needed", "received the snapshot files", "the full sync is done"}

var logTime = regexp.MustCompile(`time=(\S+)`)

// checkpointShared is longer than the time for which a primary reuses one checkpoint for new followers.
const checkpointShared = 6 * time.Second

// tenantLoad is one set of keys for each tenant. A command selects the tenant: AUTH in Atoll, SELECT in Redis.
type tenantLoad struct {
	t     *testing.T
	enter [][]string // the selecting command of each tenant
}

func (l tenantLoad) size(i int) int {
	size := *speedKeys / len(l.enter)
	if i < *speedKeys%len(l.enter) {
		size++
	}
	return size
}

// fill writes every tenant's keys through one connection.
func (l tenantLoad) fill(addr string) {
	l.t.Helper()
	c, err := cluster.DialRaw(addr)
	if err != nil {
		l.t.Fatal(err)
	}
	defer c.Close()
	for i, enter := range l.enter {
		if r, err := c.Do(enter...); err != nil || r[0] != "OK" {
			l.t.Fatalf("%s: %v %v", enter[0], r, err)
		}
		const batch = 500
		for at := 0; at < l.size(i); at += batch {
			n := min(batch, l.size(i)-at)
			_ = c.Conn.SetDeadline(time.Now().Add(cluster.ReadyWait))
			w := bufio.NewWriterSize(c.Conn, 1<<17)
			for k := at; k < at+n; k++ {
				key, value := fmt.Sprintf("key:%d", k), fmt.Sprintf("tenant/%d/%064d", k, k)
				fmt.Fprintf(w, "*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(key), key, len(value), value)
			}
			if err := w.Flush(); err != nil {
				l.t.Fatal(err)
			}
			for range n {
				if r, err := c.Reply(); err != nil || r[0] != "OK" {
					l.t.Fatalf("SET: %v %v", r, err)
				}
			}
		}
	}
}

// awaitSizes polls without pausing until every tenant's DBSIZE has reached the expected number of keys.
func (l tenantLoad) awaitSizes(addr string) {
	l.t.Helper()
	end := time.Now().Add(5 * time.Minute)
	var c *cluster.RawClient
	for i := 0; i < len(l.enter); {
		if time.Now().After(end) {
			l.t.Fatalf("tenant %d is not there after five minutes", i)
		}
		if c == nil {
			var err error
			if c, err = cluster.DialRaw(addr); err != nil {
				time.Sleep(time.Millisecond) // not for ordering: the node isn't listening yet
				continue
			}
		}
		r, err := c.Do(l.enter[i]...)
		if err == nil && r[0] == "OK" {
			r, err = c.Do("DBSIZE")
		}
		switch {
		case err != nil:
			c.Close()
			c = nil
		case r[0] == strconv.Itoa(l.size(i)):
			i++
		}
	}
	if c != nil {
		c.Close()
	}
}

// testSpeedSync measures how long a new, empty node takes from its start until it serves every key.
func testSpeedSync(t *testing.T) {
	primary := cluster.StartServer(t)
	ours, theirs := tenantLoad{t: t}, tenantLoad{t: t}
	for i := range syncTenants {
		ours.enter = append(ours.enter, []string{"AUTH", primary.CreateNamespace(fmt.Sprintf("tenant-%02d", i))})
		theirs.enter = append(theirs.enter, []string{"SELECT", strconv.Itoa(i)})
	}
	redisAddr, _ := cluster.StartRedis(t, *speedRedis, "--databases", strconv.Itoa(syncTenants), "--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "0")
	ours.fill(primary.RESPAddr)
	theirs.fill(redisAddr)

	var atollTook, redisTook, ratios []float64
	parts := make(map[string][]float64)
	for round := range *speedRounds {
		var a, r float64
		runs := []func(){
			func() { a = ours.syncAtoll(primary, parts) },
			func() { r = theirs.syncRedis(redisAddr) },
		}
		if round%2 == 1 {
			slices.Reverse(runs)
		}
		for _, run := range runs {
			run()
		}
		atollTook, redisTook, ratios = append(atollTook, a), append(redisTook, r), append(ratios, a/r)
	}
	w := table(t, "full sync\tatoll s\tredis s\tratio (least-most)\ttarget")
	fmt.Fprintf(w, "%d keys, %d tenants\t%.3f\t%.3f\t%s\tat most 0.125\n", *speedKeys, syncTenants,
		median(atollTook), median(redisTook), spread(ratios))
	for _, step := range syncSteps {
		if len(parts[step]) > 0 {
			fmt.Fprintf(w, "- until %q\t%.3f\n", step, median(parts[step]))
		}
	}
	fmt.Fprintf(w, "- checkpoints made\t%d\n", strings.Count(primary.Log(), "made a checkpoint"))
}

// syncAtoll joins a new node, removes it again, and returns the seconds that its sync took.
func (l tenantLoad) syncAtoll(primary *cluster.Process, parts map[string][]float64) float64 {
	l.t.Helper()
	time.Sleep(checkpointShared) // not for ordering: forces a new checkpoint, so that its cost is measured
	follower := cluster.NewProcess(l.t, "data", "--join", primary.ClusterAddr)
	began := time.Now()
	follower.Start()
	l.awaitSizes(follower.RESPAddr)
	took := time.Since(began)
	for line := range strings.Lines(follower.Log()) {
		for _, step := range syncSteps {
			m := logTime.FindStringSubmatch(line)
			if m == nil || !strings.Contains(line, step) {
				continue
			}
			if at, err := time.Parse(time.RFC3339Nano, m[1]); err == nil {
				parts[step] = append(parts[step], at.Sub(began).Seconds())
			}
		}
	}
	follower.Stop()
	removeNode(l.t, primary.Admin(), follower.ClusterAddr)
	return took.Seconds()
}

func removeNode(t *testing.T, admin *adminapi.Client, clusterAddr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ReadyWait)
	defer cancel()
	nodes, err := admin.Nodes(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes.Nodes {
		if n.ClusterAddr != clusterAddr {
			continue
		}
		for { // a stopped node counts as live for a while, and can't be removed yet
			_, err := admin.RemoveNode(ctx, n.ID)
			if err == nil {
				break
			}
			if !strings.Contains(err.Error(), "is live") || ctx.Err() != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// syncRedis starts a redis-server replica of primary, and returns the seconds that its full sync took.
func (l tenantLoad) syncRedis(primary string) float64 {
	l.t.Helper()
	host, port, err := net.SplitHostPort(primary)
	if err != nil {
		l.t.Fatal(err)
	}
	addr := porttest.Addr(l.t)
	began := time.Now()
	stop := cluster.StartRedisAt(l.t, *speedRedis, addr, "--databases", strconv.Itoa(len(l.enter)), "--replicaof", host+" "+port,
		"--repl-diskless-load", *speedRedisLoad)
	l.awaitSizes(addr)
	took := time.Since(began)
	stop()
	return took.Seconds()
}

// syncTenants is the number of namespaces in the full sync.
const syncTenants = 17
