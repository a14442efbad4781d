package hotkeys

import (
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
)

// The limits on concurrent requests. They apply separately to tenants and to admins, so that tenants can't lock admins out.
const (
	namespaceRequestsMax = 4
	nodeRequestsMax      = 32
)

// ErrBusy means that a limit on concurrent requests has been reached.
var ErrBusy = errors.New("too many requests for hot keys are in progress (at most 4 for a namespace, and 32 on a data node): try again later")

// Registry holds a node's requests for hot keys. The zero value is ready.
type Registry struct {
	byNamespace atomic.Pointer[map[uint64]Requests] // An immutable index of all, or nil if that is empty.

	mu   sync.Mutex
	all  Requests
	seed maphash.Seed // Shared by concurrent requests, so that one script's Counter can be merged into each of them.
}

// Requests are requests for hot keys that are in progress.
type Requests []*request

type request struct {
	namespace uint64
	byTenant  bool
	seed      maphash.Seed

	mu      sync.Mutex
	counter *Counter // Nil once the request has ended.
}

// For returns the requests for a namespace, or nil.
func (r *Registry) For(namespace uint64) Requests {
	index := r.byNamespace.Load()
	if index == nil {
		return nil
	}
	return (*index)[namespace]
}

// Start begins to count a namespace's keys. The caller must call stop once, and then owns the Counter. The error is ErrBusy.
func (r *Registry) Start(namespace uint64, byTenant bool) (stop func() *Counter, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all.madeBy(byTenant) >= nodeRequestsMax || r.For(namespace).madeBy(byTenant) >= namespaceRequestsMax {
		return nil, ErrBusy
	}
	if len(r.all) == 0 {
		r.seed = maphash.MakeSeed()
	}
	added := &request{namespace: namespace, byTenant: byTenant, seed: r.seed, counter: newCounter(r.seed)}
	r.all = append(r.all, added)
	r.publish()
	return func() *Counter {
		r.remove(added)
		return added.end()
	}, nil
}

func (r *Registry) remove(ended *request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = slices.DeleteFunc(r.all, func(other *request) bool { return other == ended })
	r.publish()
}

// publish rebuilds the index. The caller holds r.mu.
func (r *Registry) publish() {
	if len(r.all) == 0 {
		r.byNamespace.Store(nil)
		return
	}
	index := map[uint64]Requests{}
	for _, request := range r.all {
		index[request.namespace] = append(index[request.namespace], request)
	}
	r.byNamespace.Store(&index)
}

func (r *request) end() *Counter {
	r.mu.Lock()
	defer r.mu.Unlock()
	counter := r.counter
	r.counter = nil
	return counter
}

func (rs Requests) madeBy(tenant bool) (count int) {
	for _, r := range rs {
		if r.byTenant == tenant {
			count++
		}
	}
	return count
}

func (rs Requests) update(change func(*Counter)) {
	for _, r := range rs {
		r.mu.Lock()
		if r.counter != nil {
			change(r.counter)
		}
		r.mu.Unlock()
	}
}

// Count adds the keys of a command that was executed in database db. It locks for one key at a time, so that a command with
// very many keys doesn't stall other event loops.
func (rs Requests) Count(spec *family.Spec, db int, args [][]byte) {
	forEachUse(spec, db, args, func(u use) {
		rs.update(func(c *Counter) { c.add(u) })
	})
}

// Pending counts the commands of one attempt at a script, which may yet be discarded and run again.
type Pending struct {
	*Counter
	requests Requests
}

// NewPending returns nil if there are no requests.
func (rs Requests) NewPending() *Pending {
	if len(rs) == 0 {
		return nil
	}
	return &Pending{Counter: newCounter(rs[0].seed), requests: rs}
}

// Flush adds the counts to the requests that are still in progress.
func (p *Pending) Flush() {
	p.requests.update(func(c *Counter) { c.merge(p.Counter) })
}
