package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	// registersInUse is small, so that a stale read soon meets a newer write.
	registersInUse = 2
	// operationsPerGeneration is the number of a tenant's operations after which it takes new registers.
	operationsPerGeneration = 400
	// burstPause is the mean pause between two requests of a burst.
	burstPause = 2 * time.Millisecond
)

// Load sends random requests of its tenants to random endpoints. Like an application with a connection pool, it doesn't wait for one
// request before it sends the next, so a node that hangs keeps getting requests, and holds up no others. It is safe for concurrent use.
type Load struct {
	Tenants []*Tenant

	timeout  time.Duration
	weighted []actionRow // Each row as often as its weight says.
	requests sync.WaitGroup

	mu        sync.Mutex // Also guards the tenants' unexported fields.
	random    *rand.Rand
	endpoints []Endpoint
	idle      map[poolKey][]*conn
	pending   map[*operation]Request
}

type poolKey struct {
	tenant   *Tenant
	endpoint Endpoint
}

// Request is a request that has not been answered yet.
type Request struct {
	What  string
	Via   Endpoint
	Since time.Time
}

// NewLoad returns a load whose clients give a request up after timeout.
func NewLoad(seed uint64, tenants []*Tenant, endpoints []Endpoint, timeout time.Duration) *Load {
	l := &Load{
		Tenants: tenants, timeout: timeout, random: rand.New(rand.NewPCG(seed, 0)), endpoints: endpoints,
		idle: map[poolKey][]*conn{}, pending: map[*operation]Request{},
	}
	for _, row := range actionTable {
		l.weighted = append(l.weighted, slices.Repeat([]actionRow{row}, row.weight)...)
	}
	return l
}

// SetEndpoints replaces the endpoints for later requests.
func (l *Load) SetEndpoints(endpoints []Endpoint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endpoints = endpoints
}

// Run starts requests for the tenants in rotation, with the given mean pause, until ctx ends.
func (l *Load) Run(ctx context.Context, pause time.Duration) {
	for i := 0; ctx.Err() == nil; i++ {
		l.startAndPause(l.Tenants[i%len(l.Tenants)], pause)
	}
}

// Burst starts count requests for the given tenants in quick succession.
func (l *Load) Burst(count int, tenants ...*Tenant) {
	for i := range count {
		l.startAndPause(tenants[i%len(tenants)], burstPause)
	}
}

// Write sends a write to a register, and returns an error unless it is acknowledged.
func (l *Load) Write(t *Tenant, via Endpoint) error {
	write := l.begin(t, rowOf(appendWord), via)
	l.attempt(t, rowOf(appendWord), write)
	return write.err
}

// WriteThenRead starts a write to a register. Once that has succeeded, it reads the register through each of the readers.
func (l *Load) WriteThenRead(t *Tenant, writer Endpoint, readers []Endpoint) {
	l.requests.Go(func() {
		write := l.begin(t, rowOf(appendWord), writer)
		l.attempt(t, rowOf(appendWord), write)
		if write.err == nil {
			l.startReads(t, write.key, readers)
		}
	})
}

// ReadDuringWrite starts a write to a register. After a delay, it reads the register through each of the readers, whether or not the write
// has ended.
func (l *Load) ReadDuringWrite(t *Tenant, writer Endpoint, readers []Endpoint, delay time.Duration) {
	write := l.begin(t, rowOf(appendWord), writer)
	key := write.key
	l.requests.Go(func() { l.attempt(t, rowOf(appendWord), write) })
	time.Sleep(delay)
	l.startReads(t, key, readers)
}

func (l *Load) startReads(t *Tenant, register string, readers []Endpoint) {
	for _, reader := range readers {
		time.Sleep(time.Microsecond) // Requests that end and begin at the same instant count as concurrent.
		read := l.begin(t, rowOf(readLocal), reader)
		read.key = register
		l.requests.Go(func() { l.attempt(t, rowOf(readLocal), read) })
	}
}

// Close waits for the pending requests, and closes all connections. The methods that start requests must have returned.
func (l *Load) Close() {
	l.requests.Wait()
	l.CloseIdle()
}

// CloseIdle closes the connections that no request is using.
func (l *Load) CloseIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, pool := range l.idle {
		for _, c := range pool {
			c.close()
		}
	}
	clear(l.idle)
}

// Pending returns the requests that have not been answered yet.
func (l *Load) Pending() (requests []Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, request := range l.pending {
		requests = append(requests, request)
	}
	return requests
}

// Progress is the state of one source of writes.
type Progress struct {
	Name        string
	LastSuccess time.Time
	LastError   error
}

// Progress returns the progress of each tenant's writes.
func (l *Load) Progress() (list []Progress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.Tenants {
		list = append(list, t.progress)
	}
	return list
}

// WritesSucceed reports whether each tenant has an acknowledged write that began after since. Only nodes that pass the filter accept count.
func (l *Load) WritesSucceed(since time.Time, accept func(node string) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	succeeded := func(o operation) bool { return o.isAcknowledgedWrite() && o.call.After(since) && accept(o.via.Node) }
	for _, t := range l.Tenants {
		if !slices.ContainsFunc(t.operations, succeeded) {
			return false
		}
	}
	return true
}

func (l *Load) startAndPause(t *Tenant, mean time.Duration) {
	l.mu.Lock()
	row := l.weighted[l.random.IntN(len(l.weighted))]
	via := l.endpoints[l.random.IntN(len(l.endpoints))]
	pause := time.Duration(l.random.Int64N(int64(2 * mean)))
	l.mu.Unlock()
	o := l.begin(t, row, via)
	l.requests.Go(func() { l.attempt(t, row, o) })
	time.Sleep(pause)
}

// begin draws an operation's arguments, and lists it as pending.
func (l *Load) begin(t *Tenant, row actionRow, via Endpoint) *operation {
	l.mu.Lock()
	defer l.mu.Unlock()
	t.begun++
	o := &operation{action: row.action, via: via, call: time.Now(), replicas: t.Replicas}
	if row.writes {
		o.id = writeID(t.Name, t.begun)
	}
	if row.register {
		o.key = fmt.Sprint(registerPrefix, t.begun/operationsPerGeneration, ":", l.random.IntN(registersInUse))
	}
	switch o.action {
	case compareAndSet:
		o.text = t.lastRead[o.key]
	case transfer, transferByScript:
		o.from = l.random.IntN(accounts)
		o.to = (o.from + 1 + l.random.IntN(accounts-1)) % accounts
		o.amount = 1 + l.random.IntN(1000)
	}
	l.pending[o] = Request{What: fmt.Sprintf("%s in %s", o.action, t.Name), Via: o.via, Since: o.call}
	return o
}

// attempt sends an operation, and records its outcome.
func (l *Load) attempt(t *Tenant, row actionRow, o *operation) {
	pool := poolKey{t, o.via}
	c, err := l.borrow(pool)
	o.outcome = refused
	if err == nil {
		err = row.send(c, o)
		o.outcome = outcomeOf(err)
		l.giveBack(pool, c)
	}
	o.err = err
	o.end = time.Now()

	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pending, o)
	t.operations = append(t.operations, *o)
	switch {
	case err != nil:
		t.progress.LastError = err
	case row.writes && !o.declined:
		t.progress.LastSuccess = o.end
	case o.action == readCurrent:
		t.lastRead[o.key] = o.text
	}
}

// outcomeOf interprets the result of a request that was sent, as guarantee P8 says.
func outcomeOf(err error) outcome {
	if err == nil {
		return acknowledged
	}
	if code := errorCode(err); code == "" || code == "MAYBE" {
		return unknown
	}
	return refused
}

func (l *Load) borrow(pool poolKey) (*conn, error) {
	l.mu.Lock()
	idle := l.idle[pool]
	if len(idle) == 0 {
		l.mu.Unlock()
		return connect(pool.endpoint, pool.tenant.Token, l.timeout)
	}
	defer l.mu.Unlock()
	l.idle[pool] = idle[1:]
	return idle[0], nil
}

// giveBack keeps few connections, because after a node's restart each of them costs a failed request.
func (l *Load) giveBack(pool poolKey, c *conn) {
	const idleMax = 2
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.broken || len(l.idle[pool]) == idleMax {
		c.close()
		return
	}
	l.idle[pool] = append(l.idle[pool], c)
}

// DoEach repeats each kind of request for each tenant until it succeeds, so that no check passes for lack of input. The requests take
// the endpoints in rotation, and each must succeed on its own endpoint.
func (l *Load) DoEach(limit time.Duration) error {
	deadline := time.Now().Add(limit)
	l.mu.Lock()
	endpoints := l.endpoints
	l.mu.Unlock()
	for i, t := range l.Tenants {
		for j, row := range actionTable {
			err := Within(time.Until(deadline), func() error {
				o := l.begin(t, row, endpoints[(i+j)%len(endpoints)])
				l.attempt(t, row, o)
				uncopied := o.action == setAndWait && o.replicas > 0 && !o.copied
				if o.err != nil || uncopied {
					return fmt.Errorf("%s keeps failing in %s: %v", o.action, t.Name, o)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Within calls f with growing pauses until it succeeds. After limit, it returns the last error.
func Within(limit time.Duration, f func() error) error {
	deadline := time.Now().Add(limit)
	for pause := 20 * time.Millisecond; ; pause = min(3*pause, time.Second) {
		err := f()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(pause)
	}
}
