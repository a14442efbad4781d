package outage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// holdTime is how long a fault lasts beyond its bounds, to show that the recovery lasts too.
const holdTime = 8 * time.Second

// fault is a lasting fault of one node.
type fault struct {
	begin func() (repair func())
	check func(*writer) // If it is not nil, it is called before the repair.
}

// lasting breaks the first node under load, and requires that writes through the other two succeed again within the bound.
// Status must name the broken node, no `replicated` write may be lost, and the node must rejoin after the repair.
func lasting(o order, prepare func(b *bed, victim *node, healthy []*node) fault, bound time.Duration) func(*bed) {
	return func(b *bed) {
		token := b.createNamespace("timed", workload.Replicated)
		nodes := b.settle(o)
		victim := nodes[0]
		healthy := nodes[1:]
		checkWorkload := b.startWorkload()
		f := prepare(b, victim, healthy)
		before := b.group()
		w := b.startWriter(token, healthy, 50*time.Millisecond)

		repair := f.begin()
		began := time.Now()
		b.logf("the fault of %s has begun", victim.id)
		checkStatus := b.watchStatus(victim, healthy[0], began)
		time.Sleep(max(bound, statusBound) + holdTime)
		w.stop()
		checkStatus()
		b.logf("replies: %v", w.outcomes())
		if at, found := w.recovery(began); found {
			b.checkBound("writes succeed again", at.Sub(began), bound)
		} else {
			b.t.Error("writes don't succeed again while the fault lasts")
		}
		if f.check != nil {
			f.check(w)
		}

		repair()
		repaired := time.Now()
		b.logf("the fault is repaired")
		defer b.logGroupChanges(before.ModifiedRevision)
		b.awaitInSync()
		b.logf("%s is in sync %.2f s after the repair", victim.id, time.Since(repaired).Seconds())
		b.must(w.checkNoLoss(b.t.Context()))
		checkWorkload()
	}
}

func (b *bed) checkBound(what string, took, bound time.Duration) {
	b.t.Helper()
	b.logf("%s after %.2f s", what, took.Seconds())
	if took > bound {
		b.t.Errorf("the bound is %v", bound)
	}
}

// watchStatus polls `atoll status` until a problem names the victim. The returned function checks the time, and that one still does.
func (b *bed) watchStatus(victim, via *node, began time.Time) (check func()) {
	namesVictim := func(p adminapi.ClusterProblem) bool { return strings.Contains(p.Subject+" "+p.Summary, victim.id) }
	var named atomic.Bool
	stop := b.every(500*time.Millisecond, func(int) {
		if named.Load() {
			return
		}
		problem, err := b.metaFor(via).findProblem(namesVictim)
		if err == nil && !named.Swap(true) {
			b.checkBound("status names the node", time.Since(began), statusBound)
			b.logf("status: %+v", problem)
		}
	})
	return func() {
		stop()
		if !named.Load() {
			b.t.Errorf("status has never named %s", victim.id)
		}
		if _, err := b.metaFor(via).findProblem(namesVictim); err != nil {
			b.t.Errorf("at the end of the fault: %v", err)
		}
	}
}

// startWorkload runs a tenant of each durability through all nodes. The returned function ends that, and checks their operation histories.
func (b *bed) startWorkload() (check func()) {
	var endpoints []workload.Endpoint
	for _, n := range b.data {
		endpoints = append(endpoints, workload.Endpoint{Node: n.id, Addr: n.RESPAddr})
	}
	var tenants []*workload.Tenant
	for durability := range workload.Durable + 1 {
		name := durability.String()
		tenant, err := workload.NewTenant(name, b.createNamespace(name, durability), durability, endpoints, cluster.ReadyWait)
		b.must(err)
		tenants = append(tenants, tenant)
	}
	load := workload.NewLoad(1, tenants, endpoints, replyWait)
	b.must(load.DoEach(cluster.ReadyWait))
	began := time.Now()
	stop := b.background(func(ctx context.Context) {
		defer load.Close()
		load.Run(ctx, 25*time.Millisecond)
	})
	return func() {
		exposures := []workload.Exposure{{From: began, To: time.Now(), Survives: workload.Replicated}}
		b.must(load.DoEach(cluster.ReadyWait))
		stop()
		for _, tenant := range tenants {
			for _, violation := range tenant.Check(endpoints, exposures, cluster.ReadyWait) {
				b.t.Errorf("%s: %s", violation.Rule, violation.Text)
			}
		}
	}
}

// frozenDisk also requires that the node fails its readiness probe, and closes the connections of an idle client and of a waiting one.
func frozenDisk(b *bed, victim *node, _ []*node) fault {
	token := b.createNamespace("connected", workload.Replicated)
	clients := map[string]*cluster.RawClient{}
	for _, name := range []string{"idle", "writing"} {
		client, err := cluster.DialRaw(victim.RESPAddr)
		b.must(err)
		b.t.Cleanup(client.Close)
		reply, err := client.Do("AUTH", token)
		if !slices.Equal(reply, []string{"OK"}) {
			b.t.Fatalf("AUTH gives %q, %v", reply, err)
		}
		clients[name] = client
	}
	begin := func() func() {
		thaw := victim.volume.freeze()
		b.must(clients["writing"].Send("SET", "key", "value"))
		return thaw
	}
	check := func(*writer) {
		ctx, cancel := context.WithTimeout(b.t.Context(), lateAfter)
		defer cancel()
		answer, err := victim.Probe(ctx, "/readyz")
		if err != nil || answer == "ok" {
			b.t.Errorf("/readyz of the frozen node gives %q, %v; want status 503", answer, err)
		}
		for name, client := range clients {
			b.must(client.Conn.SetDeadline(time.Now().Add(time.Second)))
			received, err := io.ReadAll(client.Reader)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				b.t.Errorf("the frozen node has not closed its %s client, which has received %q", name, received)
			}
		}
	}
	return fault{begin: begin, check: check}
}

// narrowLink lets a replica receive 300 kB/s, while an async tenant writes 1 MB/s. No write of another tenant may fail.
func narrowLink(b *bed, victim *node, healthy []*node) fault {
	client := healthy[1].client(b.createNamespace("bulk", workload.Async))
	var report sync.Once
	b.every(50*time.Millisecond, func(number int) {
		err := client.Set(b.t.Context(), strconv.Itoa(number%100), randomBytes(50_000), 0).Err()
		if err != nil && b.t.Context().Err() == nil {
			report.Do(func() { b.t.Errorf("the first async write that has failed: %v", err) })
		}
	})
	return fault{
		begin: func() func() { return victim.host.limitIncoming(300_000) },
		check: func(w *writer) {
			if w.outcomes()["OK"] != len(w.writes) {
				b.t.Error("a slow replica has made writes fail")
			}
		},
	}
}

// randomBytes returns a value that can't be compressed.
func randomBytes(size int) []byte {
	value := make([]byte, size)
	rand.Read(value)
	return value
}

// noCallsToMetadata drops the packets of the connections that the victim opens to metadata nodes. Connections to the victim work.
func noCallsToMetadata(b *bed, victim *node, _ []*node) fault {
	metas := addressSet(b.metas)
	input := fmt.Sprintf("ip saddr %s tcp sport %s drop", metas, clusterPort)
	output := fmt.Sprintf("ip daddr %s tcp dport %s drop", metas, clusterPort)
	return fault{begin: func() func() { return victim.host.firewall(input, output) }}
}

func cutFromReplicas(_ *bed, victim *node, healthy []*node) fault {
	input := fmt.Sprintf("ip saddr %s drop", addressSet(healthy))
	output := fmt.Sprintf("ip daddr %s drop", addressSet(healthy))
	return fault{begin: func() func() { return victim.host.firewall(input, output) }}
}
