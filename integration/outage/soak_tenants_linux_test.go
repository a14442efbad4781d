package outage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// The soakLargeTenants most popular tenants have collections that are too large to be packed into one row.
	soakLargeTenants               = 28
	soakLargeSlots, soakSmallSlots = 400, 16
	// The ranks of the tenants with a kind of their own. Each group has an exported tenant.
	soakExportedRank1, soakExportedRank2, soakThrottledRank = 4, 1, 6

	// soakJobsPerRecorded is the number of the applications' jobs for each request that the ledger records.
	soakJobsPerRecorded = 6
	// A burst has 500 requests a second. It has soakBurstMargin of them before an event, and as many after it.
	soakBurstMargin = 50
	// soakBurstMax bounds the requests of a burst, each of which holds a connection while its group has no primary.
	soakBurstMax = 400
	// soakViolationsShown bounds the output of one cycle.
	soakViolationsShown = 10
)

type soakTenant struct {
	*workload.Tenant
	kind  soakKind
	slots int // The number of its keys of each type, and of the members of each collection.

	group     *soakGroup
	exposures []workload.Exposure // Of this cycle.
}

// copies returns the port of each node that has the tenant's data, beginning with the usual primary.
func (t *soakTenant) copies() (endpoints []workload.Endpoint) {
	for _, n := range t.group.members() {
		endpoints = append(endpoints, workload.Endpoint{Node: n.id, Addr: n.RESPAddr})
	}
	return endpoints
}

// forEachTenant calls f from a few goroutines. After an error it begins no further calls, since each may wait for soakWait.
func (s *soak) forEachTenant(f func(rank int, tenant *soakTenant) error) error {
	failures := make([]error, 4)
	var next atomic.Int64
	var workers sync.WaitGroup
	for i := range failures {
		workers.Go(func() {
			for rank := int(next.Add(1)) - 1; rank < len(s.tenants); rank = int(next.Add(1)) - 1 {
				failures[i] = f(rank, s.tenants[rank])
				if failures[i] != nil {
					next.Store(int64(len(s.tenants)))
					return
				}
			}
		})
	}
	workers.Wait()
	return errors.Join(failures...)
}

// createTenants creates every combination of kind, durability and group, and fills each tenant to its steady size.
func (s *soak) createTenants() {
	for rank := range *soakTenants {
		tenant := &soakTenant{kind: soakKinds[rank%len(soakKinds)], slots: soakSmallSlots, group: s.groups[rank%2]}
		tenant.Tenant = &workload.Tenant{
			Name: fmt.Sprint("tenant-", rank), Token: fmt.Sprint("the-secret-of-tenant-", rank), Durability: workload.Durability(rank / 2 % 4),
		}
		if rank < soakLargeTenants {
			tenant.slots = soakLargeSlots
		}
		s.tenants = append(s.tenants, tenant)
	}
	s.tenants[soakExportedRank1].kind = soakExported
	s.tenants[soakExportedRank2].kind = soakExported
	s.tenants[soakThrottledRank].kind = soakThrottled
	cluster.Must(s.t, s.forEachTenant(s.createNamespace))
	s.logf("created %d namespaces", len(s.tenants))
	cluster.Must(s.t, s.forEachTenant(func(_ int, tenant *soakTenant) (err error) {
		tenant.Tenant, err = workload.NewTenant(tenant.Name, tenant.Token, tenant.Durability, tenant.copies(), soakWait)
		if err == nil && tenant.kind == soakCache {
			err = tenant.Persist(tenant.copies(), soakWait)
		}
		if err != nil {
			return err
		}
		return workload.Within(soakWait, tenant.fill)
	}))
	s.throttle(fmt.Sprint(soakCommandsPerSecond))
	s.logf("filled them")
}

func (s *soak) createNamespace(rank int, tenant *soakTenant) error {
	in := adminapi.CreateNamespace{
		Name: tenant.Name, Durability: tenant.Durability.String(), Group: tenant.group.id, Token: &adminapi.CreateToken{Secret: tenant.Token},
	}
	switch tenant.kind {
	case soakCache: // The other policies would evict the ledger's keys.
		in.Eviction = []string{"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"}[rank/8%4]
		in.Limits = map[string]adminapi.SetLimit{"bytes": {Hard: uint64(tenant.slots * soakCachedBytes * 5 / 4)}}
	case soakLimited:
		in.Limits = map[string]adminapi.SetLimit{
			"value_bytes": {Hard: soakValueBytesMax}, "keys": {Hard: 100_000}, "connections": {Hard: 1000}, "execution_ms_per_second": {Hard: 500},
		}
	}
	return s.admin.Retry(soakWait, func(ctx context.Context, c *adminapi.Client) error {
		_, err := c.CreateNamespace(ctx, in, adminapi.WithIdempotencyKey("the creation of "+in.Name))
		return err
	})
}

// throttle sets one tenant's limit on commands, which must be absent while all its keys are written or read at once.
func (s *soak) throttle(limit string) {
	s.operate("ns", "update", s.tenants[soakThrottledRank].Name, "--limit", "commands_per_second="+limit)
}

// soakLedger is the recorded load of one cycle.
type soakLedger struct {
	soak      *soak
	load      *workload.Load
	endpoints []workload.Endpoint
	began     time.Time
	stop      func() // Waits for the pending requests.
}

// startLedger sends requests through every port of every data node. Each tenant has a turn in the rotation, and the popular ones many.
func (s *soak) startLedger(cycle int) *soakLedger {
	var rotation []*workload.Tenant
	for rank, tenant := range s.tenants {
		rotation = append(rotation, slices.Repeat([]*workload.Tenant{tenant.Tenant}, 1+100/(rank+1))...)
	}
	seed := s.seed + uint64(cycle)
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(rotation), func(i, j int) { rotation[i], rotation[j] = rotation[j], rotation[i] })
	var endpoints []workload.Endpoint
	for _, g := range s.groups {
		for _, n := range g.members() {
			endpoints = append(endpoints, workload.Endpoint{Node: n.id, Addr: n.RESPAddr}, workload.Endpoint{Node: n.id, Addr: n.BalancerAddr, Balancer: true})
		}
	}
	load := workload.NewLoad(seed, rotation, endpoints, replyWait)
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { load.Run(ctx, soakJobsPerRecorded*soakJobPause()) })
	stopClosing := retry.Every(ctx, 2*time.Second, load.CloseIdle) // Otherwise each tenant would keep a connection to each port.
	return &soakLedger{soak: s, load: load, endpoints: endpoints, began: time.Now(), stop: func() {
		cancel()
		running.Wait()
		stopClosing()
		load.Close()
	}}
}

// burstAcross runs an event amid a burst of recorded requests, because the steady load would rarely have a write in flight. The burst
// goes to one tenant of each durability from the weakest on, through the group's active nodes. It thus needs few new connections, whose
// cost could make a switchover time out.
func (s *soak) burstAcross(g *soakGroup, weakest workload.Durability, event func()) {
	if s.ledger == nil { // The roles are being restored between two cycles.
		event()
		return
	}
	var tenants []*workload.Tenant
	for durability := weakest; durability <= workload.Durable; durability++ {
		rank := slices.IndexFunc(s.tenants, func(t *soakTenant) bool { return t.group == g && t.Durability == durability && t.kind != soakThrottled })
		tenants = append(tenants, s.tenants[rank].Tenant)
	}
	var endpoints []workload.Endpoint
	for _, n := range g.active {
		endpoints = append(endpoints, workload.Endpoint{Node: n.id, Addr: n.RESPAddr})
	}
	load := s.ledger.load
	load.SetEndpoints(endpoints)
	defer load.SetEndpoints(s.ledger.endpoints)
	load.Burst(soakBurstMargin, tenants...)
	var ended atomic.Bool
	var burst sync.WaitGroup
	defer burst.Wait()
	defer ended.Store(true)
	burst.Go(func() {
		for sent := 2 * soakBurstMargin; sent < soakBurstMax && !ended.Load(); sent += len(tenants) {
			load.Burst(len(tenants), tenants...)
		}
		load.Burst(soakBurstMargin, tenants...)
	})
	event()
}

// checkEndpoints requires that each port accepts a new client's write to each group. The applications would just connect to another node.
func (l *soakLedger) checkEndpoints() {
	l.load.CloseIdle()
	for _, export := range l.soak.exports { // These tenants stay in their groups.
		for _, e := range l.endpoints {
			if err := workload.Within(soakWait, func() error { return l.load.Write(export.tenant.Tenant, e) }); err != nil {
				l.soak.t.Fatalf("%v accepts no write of %s: %v", e, export.tenant.Name, err)
			}
		}
	}
}

// awaitWrites makes sure that each tenant has an acknowledged write in this cycle, so that no check passes for lack of input.
func (l *soakLedger) awaitWrites() {
	primary := l.soak.groups[0].active[0]
	cluster.Must(l.soak.t, workload.Within(soakWait, func() (err error) {
		for i, progress := range l.load.Progress() {
			if progress.LastSuccess.Before(l.began) {
				err = fmt.Errorf("%s has no acknowledged write in this cycle; its last error is %v", progress.Name, progress.LastError)
				l.load.WriteThenRead(l.load.Tenants[i], workload.Endpoint{Node: primary.id, Addr: primary.RESPAddr}, nil)
				time.Sleep(2 * soakJobPause())
			}
		}
		return err
	}))
}

// checkLedgers checks each tenant's history against all its copies. If reset is set, it then deletes the history and its keys.
func (s *soak) checkLedgers(reset bool) {
	began := time.Now()
	var violations atomic.Int64
	err := s.forEachTenant(func(rank int, tenant *soakTenant) error {
		for _, v := range tenant.Check(tenant.copies(), tenant.exposures, soakWait) {
			if v.Rule == workload.Agreement { // The next cycle would have no known state to begin with.
				return errors.New(v.Text)
			}
			if violations.Add(1) <= soakViolationsShown {
				s.t.Errorf("%s (%v): %s: %s", tenant.Name, tenant.Durability, v.Rule, v.Text)
			}
		}
		if rank == 0 || rank == len(s.tenants)-1 {
			s.logf("%s", tenant.Summary())
		}
		tenant.exposures = nil
		if !reset {
			return nil
		}
		return tenant.Reset(tenant.copies(), soakWait)
	})
	cluster.Must(s.t, err)
	s.logf("the ledgers have %d violations: %v", violations.Load(), time.Since(began).Round(100*time.Millisecond))
}
