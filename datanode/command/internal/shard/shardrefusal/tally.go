// Package shardrefusal counts the requests that shards refuse, or would refuse, by command and client.
//
// Clients choose their names and scripts, so a Tally is bounded at each level. Many clients of one command can't hide another
// command, and neither can many scripts. The total is exact whatever is left out.
//
// The lists of all namespaces would not fit into the usage reports. Those carry a count, and a few recent refusals for status. The
// dry run of a reshard asks each node for the list of one namespace.
package shardrefusal

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/admin/shardcheck"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	period = time.Hour // A Tally covers the current period and the previous one.

	detailedMax = 24 // Further kinds of request are told apart only by their command and reason.
	requestsMax = 64
	clientsMax  = 5 // For each kind of request.
	latestMax   = 3 // The kinds of request in a usage report.
)

// Tally counts one namespace's requests of the last one to two hours. The zero value is ready, and safe for concurrent use.
type Tally struct {
	mu       sync.Mutex
	period   int64 // The number of the current period.
	total    counter
	requests []*requestCount
}

type counter struct{ current, previous uint64 }

func (c *counter) sum() uint64 { return c.current + c.previous }

func (c *counter) beginPeriod() { *c = counter{previous: c.current} }

type requestCount struct {
	counter
	request    Request
	last       time.Duration // By the Clock.
	lastClient Client        // One of the clients that sent the request at that time.
	clients    []*clientCount
}

type clientCount struct {
	counter
	client Client
}

// Add counts a request.
func (t *Tally) Add(clock *Clock, request Request, client Client) {
	request.Function = truncate(request.Function)
	client = client.shortened()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(clock)
	t.total.current++
	entry := t.findOrAdd(request, detailedMax)
	if entry == nil {
		entry = t.findOrAdd(Request{Command: request.Command, Reason: request.Reason}, requestsMax)
	}
	if entry != nil {
		entry.add(client, clock.now())
	}
}

// findOrAdd returns nil if the request is new, and there are already limit entries.
func (t *Tally) findOrAdd(request Request, limit int) *requestCount {
	for _, entry := range t.requests {
		if entry.request == request {
			return entry
		}
	}
	if len(t.requests) >= limit {
		return nil
	}
	request.Function = strings.Clone(request.Function) // A prefix would keep the whole text in memory.
	entry := &requestCount{request: request}
	t.requests = append(t.requests, entry)
	return entry
}

func (r *requestCount) add(client Client, now time.Duration) {
	firstInTick := now != r.last
	r.last = now
	r.current++
	for _, entry := range r.clients {
		if entry.client == client {
			entry.current++
			r.lastClient = entry.client
			return
		}
	}
	hasRoom := len(r.clients) < clientsMax
	if hasRoom || firstInTick { // Copying every unlisted client would allocate for each request.
		r.lastClient = client.mapTexts(strings.Clone)
	}
	if hasRoom {
		r.clients = append(r.clients, &clientCount{counter{current: 1}, r.lastClient})
	}
}

// expire drops the counts from before the clock's window. The caller must hold mu.
func (t *Tally) expire(clock *Clock) {
	current := int64(clock.now() / period)
	for range min(current-t.period, 2) {
		t.total.beginPeriod()
		for _, entry := range t.requests {
			entry.beginPeriod()
			for _, client := range entry.clients {
				client.beginPeriod()
			}
			entry.clients = slices.DeleteFunc(entry.clients, func(c *clientCount) bool { return c.sum() == 0 })
		}
		t.requests = slices.DeleteFunc(t.requests, func(r *requestCount) bool { return r.sum() == 0 })
	}
	t.period = current
}

// Total returns the number of requests in the clock's window.
func (t *Tally) Total(clock *Clock) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(clock)
	return t.total.sum()
}

// List returns the kinds of request in the clock's window, and the number of all requests.
func (t *Tally) List(clock *Clock) (list []adminapi.RefusedRequest, total uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(clock)
	for _, entry := range t.requests {
		record := adminapi.RefusedRequest{
			Command: entry.request.text(), Reason: string(entry.request.Reason), Count: entry.sum(), AgoMs: (clock.now() - entry.last).Milliseconds(),
		}
		for _, c := range entry.clients {
			record.Clients = append(record.Clients, c.client.record(c.sum()))
		}
		list = append(list, record)
	}
	return list, t.total.sum()
}

// Latest returns the most recent kinds of request for a usage report. now is the time at which the clock was last advanced.
func (t *Tally) Latest(clock *Clock, now time.Time) (list []*atollpb.ShardRefusal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(clock)
	slices.SortStableFunc(t.requests, func(a, b *requestCount) int { return cmp.Compare(b.last, a.last) })
	for _, entry := range t.requests[:min(len(t.requests), latestMax)] {
		list = append(list, &atollpb.ShardRefusal{
			Command: entry.request.text(),
			Client:  shardcheck.DescribeClient(entry.lastClient.record(0)),
			LastMs:  now.Add(entry.last - clock.now()).UnixMilli(),
		})
	}
	return list
}

// MoveTo moves the counts to an empty Tally that no other goroutine uses yet.
func (t *Tally) MoveTo(to *Tally) {
	t.mu.Lock()
	defer t.mu.Unlock()
	to.period = t.period
	to.total = t.total
	to.requests = t.requests
	t.requests = nil
}
