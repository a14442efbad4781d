package outage

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/sandbox"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// regionsBed has two groups of two nodes, and three metadata nodes, in each of two regions. Clients reach both without a delay.
type regionsBed struct {
	bed
	*cluster.Regions
	shape cluster.Shape
	link  *distantLink
}

// TestRegions measures what a standby region costs, and how long switches and promotions take. A switch must cause no loss, error or full
// sync.
func TestRegions(t *testing.T) {
	if !*outages {
		t.Skip("-outages runs it")
	}
	cluster.NeedProgram(t, "ip")
	for _, row := range []struct {
		name string
		run  func(*regionsBed)
	}{
		{"latency", (*regionsBed).measureLatency},
		{"lag", (*regionsBed).measureLag},
		{"switches", (*regionsBed).switchRepeatedly},
		{"promotion", (*regionsBed).promoteAfterKill},
		{"contact", (*regionsBed).promoteDuringPartition},
	} {
		t.Run(row.name, func(t *testing.T) {
			if sandbox.Enter(t, func() string { return programtest.Path(t) }) {
				b := newRegionsBed(t)
				defer b.copyLogs()
				row.run(b)
			}
		})
	}
}

func newRegionsBed(t *testing.T) *regionsBed {
	return newRegionsBedWith(t, cluster.Shape{Groups: []int{2, 2}, Metas: 3}, 80*time.Millisecond)
}

// newRegionsBedWith starts the east of another shape, whose Prepare runs after a node has got its host.
func newRegionsBedWith(t *testing.T, shape cluster.Shape, roundTrip time.Duration) *regionsBed {
	createBridge(t)
	hosts := map[string]*host{"east": newHost(t, 1), "west": newHost(t, 2)}
	b := &regionsBed{bed: bed{t: t}, link: newDistantLink(t, hosts["east"], hosts["west"], roundTrip), shape: shape}
	b.shape.Prepare = func(p *cluster.Process) {
		const loopback = "127.0.0.1"
		h := hosts[cluster.FlagValue(p.Args, "--region")]
		p.SetFlag("--join", strings.ReplaceAll(cluster.FlagValue(p.Args, "--join"), loopback, hosts["east"].ip))
		addrs := []*string{&p.RESPAddr, &p.HTTPAddr, &p.ClusterAddr, &p.BalancerAddr}
		for i := range p.Args {
			addrs = append(addrs, &p.Args[i])
		}
		for _, addr := range addrs {
			*addr = strings.ReplaceAll(*addr, loopback, h.ip)
		}
		p.Args = append(p.Args, "--allow-plaintext")
		p.Launch = h.launch
		b.data = append(b.data, &node{Process: p, id: cluster.FlagValue(p.Args, "--node-id")})
		if shape.Prepare != nil {
			shape.Prepare(p)
		}
	}
	b.Regions = cluster.StartEast(t, b.shape)
	return b
}

func (b *regionsBed) startWest() {
	b.West.Start()
	b.West.WaitReady()
}

// createTenants returns the tokens of namespaces that alternate between the groups. The first two of each four are replicated.
func (b *regionsBed) createTenants(count int) (tokens []string) {
	for i := range count {
		durability := []string{"replicated", "async"}[i/2%2]
		in := adminapi.CreateNamespace{Name: fmt.Sprint("tenant-", i), Durability: durability, Group: uint32(1 + i%2)}
		tokens = append(tokens, b.Metas[0].CreateNamespaceWith(in))
	}
	return tokens
}

func percentile(times []time.Duration, percent int) time.Duration {
	return slices.Sorted(slices.Values(times))[len(times)*percent/100]
}

// measureLatency alternates between the cluster and an equal one without a standby, so that the machine's noise affects both alike.
func (b *regionsBed) measureLatency() {
	b.startWest()
	var clients []*redis.Client
	for _, c := range []*cluster.Regions{b.Regions, cluster.StartEast(b.t, b.shape)} {
		token := c.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: "tenant", Durability: "replicated", Group: 1})
		clients = append(clients, c.Groups[0].Primary().Redis(token))
	}
	for _, cut := range []bool{false, true} {
		b.link.cut.Store(cut)
		var times [2][]time.Duration
		for i := range 8000 {
			side := i / 100 % 2
			began := time.Now()
			b.must(clients[side].Set(b.t.Context(), strconv.Itoa(i), "value", 0).Err())
			times[side] = append(times[side], time.Since(began))
			time.Sleep(2 * time.Millisecond)
		}
		latency := percentile(times[0], 50)
		alone := percentile(times[1], 50)
		b.logf("link cut: %t; the median is %v, and %v without a standby: %.2f", cut, latency, alone, latency.Seconds()/alone.Seconds())
		if latency > alone*12/10 {
			b.t.Error("the standby adds more than a fifth to the latency")
		}
	}
}

// measureLag writes 5,000 keys a second, and times how long single writes take to become readable on a standby.
func (b *regionsBed) measureLag() {
	b.startWest()
	ctx := b.t.Context()
	var written atomic.Int64
	var primaries, standbys []*redis.Client
	for i, token := range b.createTenants(2) {
		primary := b.Groups[i].Primary().Redis(token)
		primaries = append(primaries, primary)
		standbys = append(standbys, b.West.Groups[i][0].Redis(token))
		b.every(10*time.Millisecond, func(number int) {
			if setKeys(ctx, primary, number*25, 25) == nil {
				written.Add(25)
			}
		})
	}
	began := time.Now()
	var lags []time.Duration
	for i := range 400 {
		marker := fmt.Sprint("marker-", i)
		b.must(primaries[i%2].Set(ctx, marker, "", 0).Err())
		acknowledged := time.Now()
		cluster.WaitFor(b.t, func() bool { return standbys[i%2].Get(ctx, marker).Err() == nil })
		lags = append(lags, time.Since(acknowledged))
	}
	rate := float64(written.Load()) / time.Since(began).Seconds()
	b.logf("at %.0f writes a second, the median lag is %v", rate, percentile(lags, 50))
	if rate < 4750 {
		b.t.Error("the load was too low")
	}
	b.checkBound("the 99th percentile of the lag", percentile(lags, 99), time.Second)
}

func setKeys(ctx context.Context, client *redis.Client, first, count int) error {
	pipeline := client.Pipeline()
	for i := range count {
		pipeline.Set(ctx, strconv.Itoa(first+i), randomBytes(100), 0)
	}
	_, err := pipeline.Exec(ctx)
	return err
}

// countFullSyncs returns how many full syncs the nodes have served.
func (b *regionsBed) countFullSyncs(nodes []*cluster.Process) (total int) {
	for _, p := range nodes {
		count, err := strconv.Atoi(p.Redis(cluster.DeclaredAdminToken).InfoMap(b.t.Context(), "stats").Item("Stats", "sync_full"))
		b.must(err)
		total += count
	}
	return total
}

func (b *regionsBed) operate(region *cluster.Region, args ...string) {
	b.t.Helper()
	if stdout, stderr, err := region.Metas[0].CLI(args...); err != nil {
		b.t.Fatalf("atoll %v: %v\n%s%s", args, err, stdout, stderr)
	}
}

// awaitStandby waits until a switch to a region would be accepted. It asks West, because East doesn't know of a promotion at once.
func (b *regionsBed) awaitStandby(region *cluster.Region) {
	admin := b.West.Metas[0].Admin()
	b.West.Metas[0].RetryUntil("a current standby", func(ctx context.Context) error {
		_, err := admin.SwitchRegion(ctx, region.Name, adminapi.DryRun())
		return err
	})
}

func (b *regionsBed) switchRepeatedly() {
	b.startWest()
	b.awaitStandby(b.West)
	nodes := slices.Concat(b.East.Data(), b.West.Data())
	fullSyncs := b.countFullSyncs(nodes)
	var writers []*writer
	for i, token := range b.createTenants(4) {
		via := []*node{{Process: b.East.Groups[i%2][0]}, {Process: b.West.Groups[i%2][0]}}
		writers = append(writers, b.startWriter(token, via, 50*time.Millisecond))
	}
	began := time.Now()
	for _, region := range slices.Repeat([]*cluster.Region{b.West, b.East}, 10) {
		b.operate(region, "region", "switch", region.Name)
	}
	b.logf("a switch takes %v", time.Since(began)/20)
	for _, w := range writers {
		w.stop()
		b.must(w.checkNoLoss(b.t.Context()))
		var longest time.Duration
		for _, attempt := range w.writes {
			longest = max(longest, attempt.ended.Sub(attempt.began))
		}
		b.checkBound(fmt.Sprintf("the slowest of %d writes", len(w.writes)), longest, 2*time.Second)
		if outcomes := w.outcomes(); outcomes["OK"] != len(w.writes) {
			b.t.Errorf("writes have failed: %v", outcomes)
		}
	}
	if now := b.countFullSyncs(nodes); now != fullSyncs {
		b.t.Errorf("the switches caused %d full syncs", now-fullSyncs)
	}
}

func (b *regionsBed) promoteAfterKill() {
	const keysEach = 30_000
	ctx := b.t.Context()
	tokens := b.createTenants(17)
	for i, token := range tokens {
		b.must(setKeys(ctx, b.Groups[i%2].Primary().Redis(token), 0, keysEach))
	}
	b.startWest()
	b.awaitStandby(b.West)
	requireKeys := func(region *cluster.Region, want int64) {
		for i, token := range tokens {
			for _, p := range region.Groups[i%2] {
				client := p.Redis(token)
				cluster.WaitFor(b.t, func() bool { return client.DBSize(ctx).Val() == want })
			}
		}
	}

	killed := time.Now()
	b.link.cut.Store(true)
	b.East.Kill()
	b.operate(b.West, "region", "promote", "--accept-loss")
	for _, token := range tokens {
		b.must(b.West.Data()[0].Redis(token).Set(ctx, "promoted", "", 0).Err())
	}
	b.checkBound("every tenant's first write after the kill", time.Since(killed), 30*time.Second)
	requireKeys(b.West, keysEach+1)
	if count := b.countFullSyncs(b.West.Data()); count > 0 {
		b.t.Errorf("the promotion caused %d full syncs", count)
	}

	b.link.cut.Store(false)
	b.East.Start()
	b.awaitStandby(b.East)
	b.operate(b.West, "region", "switch", "east")
	requireKeys(b.East, keysEach+1)
}

// promoteDuringPartition times the last write that the old region acknowledges and loses.
func (b *regionsBed) promoteDuringPartition() {
	b.startWest()
	tokens := b.createTenants(4)
	var writers []*writer
	for i, token := range tokens {
		writers = append(writers, b.startWriter(token, []*node{{Process: b.Groups[i%2].Primary()}}, 100*time.Millisecond))
	}
	b.awaitStandby(b.West)
	b.link.cut.Store(true)
	b.operate(b.West, "region", "promote", "--accept-loss")
	time.Sleep(45 * time.Second) // TCP and gRPC back off meanwhile.
	b.link.cut.Store(false)
	healed := time.Now()
	b.awaitStandby(b.East)
	b.logf("the old region is a current standby after %v", time.Since(healed))
	time.Sleep(time.Until(healed.Add(15 * time.Second))) // The writers must outlast the bound.
	for i, w := range writers {
		w.stop()
		client := b.West.Data()[0].Redis(tokens[i], func(o *redis.Options) { o.Addr = b.West.Data()[0].BalancerAddr })
		kept, err := client.SMembersMap(b.t.Context(), w.key).Result()
		b.must(err)
		var lastLost time.Time
		for _, attempt := range w.writes {
			if _, found := kept[attempt.member]; attempt.err == nil && !found {
				lastLost = attempt.ended
			}
		}
		if lastLost.IsZero() {
			b.t.Fatal("the old region took no write during the partition")
		}
		b.checkBound("the old region's last write after the link has healed", lastLost.Sub(healed), 10*time.Second)
	}
}
