package outage

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	// soakPendingMax bounds the jobs that wait for a stalled cluster. Further ones fail.
	soakPendingMax = 5000
	// soakFailuresMax bounds the failed jobs of a cycle. Jobs wait for a failover, so a kill fails about one for each connection that it ends.
	soakFailuresMax = 3000

	soakPoolSize = 8
	// soakConnectionLife is shorter than the pauses of an unpopular tenant, so that its namespace repeatedly becomes idle.
	soakConnectionLife = 20 * time.Second
	// soakListeners is the number of subscribers, and also that of the clients in blocking pops.
	soakListeners = 8

	// The outcomes that are counted beside the names of the jobs.
	soakFailed, soakReceived, soakPopped = "failed", "received message", "blocking pop"
)

// soakTransientErrors are the codes of the replies that a kill, a switchover or a move may cause.
var soakTransientErrors = []string{"TRYAGAIN", "LOADING", "NOREPLICAS", "READONLY", "MAYBE"}

func soakJobPause() time.Duration { return time.Second / time.Duration(*soakRate) }

// soakReplyError is an error that a server has sent.
type soakReplyError string

func (e soakReplyError) Error() string { return string(e) }

// replyCause returns the text of an error reply, or the reason that an EXECABORT names. It is empty for any other error.
func replyCause(err error) string {
	reply, _ := errors.AsType[soakReplyError](err)
	return strings.TrimPrefix(string(reply), "EXECABORT Transaction discarded because of: ")
}

// isTransient reports whether an event may have caused an error of the tenant's application.
func (t *soakTenant) isTransient(err error) bool {
	if _, isReply := errors.AsType[soakReplyError](err); !isReply {
		return true
	}
	code, _, _ := strings.Cut(replyCause(err), " ")
	if code == "NSREADONLY" { // The end of an export makes its tenant read-only.
		return t.kind == soakExported
	}
	return slices.Contains(soakTransientErrors, code)
}

// judge returns nil if the result of the job's commands is the one that the job must get.
func (j soakJob) judge(err error) error {
	if j.refusal == "" {
		return err
	}
	if err == nil {
		return soakReplyError("OK instead of " + j.refusal)
	}
	if strings.HasPrefix(replyCause(err), j.refusal) {
		return nil
	}
	return err
}

// soakConn is an application's connection. It never retries, so that the test sees every error.
type soakConn struct {
	*cluster.RawClient
	opened time.Time
}

func dialSoak(addr, token string) (*soakConn, error) {
	raw, err := cluster.DialRaw(addr)
	if err != nil {
		return nil, err
	}
	c := &soakConn{RawClient: raw, opened: time.Now()}
	if _, err := c.pipeline([]string{"AUTH", token}); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// pipeline sends commands together. It returns their replies, and the first error among them.
func (c *soakConn) pipeline(commands ...[]string) (replies []compare.Value, err error) {
	if err := c.Conn.SetDeadline(time.Now().Add(cluster.ReadyWait)); err != nil {
		return nil, err
	}
	request := bufio.NewWriter(c.Conn)
	for _, args := range commands {
		fmt.Fprintf(request, "*%d\r\n", len(args))
		for _, arg := range args {
			fmt.Fprintf(request, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	if err := request.Flush(); err != nil {
		return nil, err
	}
	for range commands {
		reply, err := compare.Read(c.Reader)
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply)
	}
	return replies, firstReplyError(replies)
}

func firstReplyError(replies []compare.Value) error {
	for _, reply := range replies {
		if reply.Kind == '-' {
			return soakReplyError(reply.Text)
		}
		if err := firstReplyError(reply.List); err != nil {
			return err
		}
	}
	return nil
}

// soakPool is the connection pool of one tenant's application.
type soakPool struct {
	tenant *soakTenant
	jobs   []soakJob // Each as often as its weight says.
	inUse  chan struct{}
	idle   chan *soakConn
}

// closeIdle closes the idle connections that have reached an age.
func (p *soakPool) closeIdle(age time.Duration) {
	for range len(p.idle) {
		select {
		case c := <-p.idle:
			p.giveBack(c, time.Since(c.opened) < age)
		default:
		}
	}
}

func (p *soakPool) giveBack(c *soakConn, keep bool) {
	if keep {
		select {
		case p.idle <- c:
			return
		default:
		}
	}
	c.Close()
}

// soakOutcomes is what the applications have seen in one cycle.
type soakOutcomes struct {
	counts     map[string]int // Successes by the job's name, and the other outcomes.
	failures   map[string]int // By the error's code.
	unexpected []string       // The first few.
}

// soakApps is the tenants' applications. They connect as if through a load balancer in front of all data nodes.
type soakApps struct {
	seed  uint64
	addrs []string
	pools []*soakPool // By rank.

	mu        sync.Mutex
	latencies []time.Duration // Since the last sample.
	outcomes  soakOutcomes
}

func newSoakApps(s *soak) *soakApps {
	a := &soakApps{seed: s.seed}
	for _, g := range s.groups {
		for _, n := range g.members() {
			a.addrs = append(a.addrs, n.BalancerAddr)
		}
	}
	for _, tenant := range s.tenants {
		pool := &soakPool{tenant: tenant, inUse: make(chan struct{}, soakPoolSize), idle: make(chan *soakConn, soakPoolSize)}
		for _, job := range soakJobs {
			if job.isFor(tenant.kind) {
				pool.jobs = append(pool.jobs, slices.Repeat([]soakJob{job}, job.weight)...)
			}
		}
		a.pools = append(a.pools, pool)
	}
	a.takeOutcomes()
	return a
}

// run starts each job when it is due, whether or not earlier ones have ended, so that a stall shows in the latency.
func (a *soakApps) run(ctx context.Context) {
	var running sync.WaitGroup
	for range soakListeners {
		running.Go(func() { a.listen(ctx, a.subscribe) })
		running.Go(func() { a.listen(ctx, a.pop) })
	}
	stopClosing := retry.Every(ctx, time.Second, func() { a.closeIdle(soakConnectionLife) })
	random := rand.New(rand.NewPCG(a.seed, 1))
	popularity := rand.NewZipf(random, 1.3, 5, uint64(len(a.pools)-1)) // A tenth of the tenants get three quarters of the jobs.
	pending := make(chan struct{}, soakPendingMax)
	for due := time.Now(); retry.Sleep(ctx, time.Until(due)) && ctx.Err() == nil; due = due.Add(soakJobPause()) {
		pool := a.pools[popularity.Uint64()]
		job := pool.jobs[random.IntN(len(pool.jobs))]
		slot := random.IntN(pool.tenant.slots)
		select {
		case pending <- struct{}{}:
			running.Go(func() {
				a.record(pool.tenant, job.name, a.runJob(pool, job, slot))
				a.recordLatency(time.Since(due))
				<-pending
			})
		default:
			a.record(pool.tenant, job.name, errors.New("too many jobs are pending"))
		}
	}
	running.Wait()
	stopClosing()
	a.closeIdle(0)
}

func (a *soakApps) closeIdle(age time.Duration) {
	for _, pool := range a.pools {
		pool.closeIdle(age)
	}
}

// dial tries the nodes in a random order, until one accepts the token or sends an error that is not transient.
func (a *soakApps) dial(tenant *soakTenant) (c *soakConn, err error) {
	for _, i := range rand.Perm(len(a.addrs)) {
		c, err = dialSoak(a.addrs[i], tenant.Token)
		if err == nil || !tenant.isTransient(err) {
			break
		}
	}
	return c, err
}

func (a *soakApps) runJob(pool *soakPool, job soakJob, slot int) (err error) {
	pool.inUse <- struct{}{}
	defer func() { <-pool.inUse }()
	var c *soakConn
	select {
	case c = <-pool.idle:
	default:
		c, err = a.dial(pool.tenant)
		if err != nil {
			return err
		}
	}
	_, err = c.pipeline(pool.tenant.expand(job, slot)...)
	pool.giveBack(c, err == nil && time.Since(c.opened) < soakConnectionLife)
	return job.judge(err)
}

// listen runs one session after the other, each for another popular tenant.
func (a *soakApps) listen(ctx context.Context, session func(*soakTenant, *soakConn) error) {
	for retry.Sleep(ctx, 100*time.Millisecond) {
		tenant := a.pools[rand.IntN(soakLargeTenants)].tenant
		c, err := a.dial(tenant)
		if err == nil {
			err = session(tenant, c)
			c.Close()
		}
		if err != nil {
			a.record(tenant, "listener", err)
		}
	}
}

// subscribe receives messages for a while. It then leaves without unsubscribing, as a client that crashes does.
func (a *soakApps) subscribe(tenant *soakTenant, c *soakConn) error {
	if _, err := c.pipeline([]string{"SUBSCRIBE", soakChannel}); err != nil {
		return err
	}
	if err := c.Conn.SetDeadline(time.Now().Add(soakConnectionLife / 4)); err != nil {
		return err
	}
	for {
		if _, err := compare.Read(c.Reader); err != nil {
			return nil // The deadline or a kill has ended the session.
		}
		a.record(tenant, soakReceived, nil)
	}
}

// pop empties the tenant's queue, and then waits for further elements.
func (a *soakApps) pop(tenant *soakTenant, c *soakConn) error {
	for time.Since(c.opened) < soakConnectionLife/4 {
		replies, err := c.pipeline([]string{"BRPOP", soakQueue, "1"})
		if err != nil {
			return err
		}
		if len(replies[0].List) > 0 {
			a.record(tenant, soakPopped, nil)
		}
	}
	return nil
}

func (a *soakApps) record(tenant *soakTenant, name string, err error) {
	cause := replyCause(err)
	throttled := tenant.kind == soakThrottled && strings.HasPrefix(cause, "LIMIT commands per second:")
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil || throttled {
		a.outcomes.counts[name]++
		return
	}
	a.outcomes.counts[soakFailed]++
	code, _, _ := strings.Cut(cause, " ")
	a.outcomes.failures[cmp.Or(code, "no reply")]++
	if !tenant.isTransient(err) && len(a.outcomes.unexpected) < soakViolationsShown {
		text := fmt.Sprintf("at %s, %s in %s got %v", time.Now().UTC().Format(time.StampMilli), name, tenant.Name, err)
		a.outcomes.unexpected = append(a.outcomes.unexpected, text)
	}
}

func (a *soakApps) recordLatency(latency time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.latencies = append(a.latencies, latency)
}

func (a *soakApps) takeLatencies() []time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	taken := a.latencies
	a.latencies = nil
	return taken
}

func (a *soakApps) takeOutcomes() soakOutcomes {
	a.mu.Lock()
	defer a.mu.Unlock()
	taken := a.outcomes
	a.outcomes = soakOutcomes{counts: map[string]int{}, failures: map[string]int{}}
	return taken
}

// checkJobs requires that each kind of job has succeeded at least once in a cycle, and that few jobs have failed. Failures are fast,
// and would flatter the latency.
func (s *soak) checkJobs(outcomes soakOutcomes) {
	total := 0
	for _, count := range outcomes.counts {
		total += count
	}
	s.logf("of %d outcomes, %d are failures: %v", total, outcomes.counts[soakFailed], outcomes.failures)
	for _, text := range outcomes.unexpected {
		s.t.Error(text)
	}
	if failed := outcomes.counts[soakFailed]; failed > soakFailuresMax {
		s.t.Errorf("%d jobs have failed, more than %d", failed, soakFailuresMax)
	}
	names := []string{soakReceived, soakPopped}
	for _, job := range soakJobs {
		names = append(names, job.name)
	}
	for _, name := range names {
		if outcomes.counts[name] == 0 {
			s.t.Errorf("the cycle has had no %s", name)
		}
	}
}
