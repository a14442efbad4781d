package hotkeys

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/base/retry"
)

// ErrBusy means that a request got no slot, or had to yield it.
var ErrBusy = errors.New("too many requests for hot keys are in progress (at most 4 for a namespace, and 32 on a data node): try again later")

// Registry holds a node's requests for hot keys.
type Registry struct {
	byNamespace atomic.Pointer[map[uint64]Requests] // An immutable index of all, or nil if that is empty.

	// Tenants and admins have separate pools, so that tenants can't make admins wait. The holders are namespace ids.
	tenantSlots, adminSlots *fairshare.Pool[uint64]

	mu   sync.Mutex
	all  Requests
	seed maphash.Seed // Shared by concurrent requests, so that one script's Counter can be merged into each of them.
}

// Requests are requests for hot keys that are in progress.
type Requests []*request

type request struct {
	namespace uint64
	seed      maphash.Seed

	mu      sync.Mutex
	counter *Counter // Nil once the request has ended.
}

// NewRegistry returns a Registry without requests.
func NewRegistry() *Registry {
	return &Registry{tenantSlots: fairshare.NewPool[uint64](fairshare.HotKeys), adminSlots: fairshare.NewPool[uint64](fairshare.HotKeys)}
}

// For returns the requests for a namespace, or nil.
func (r *Registry) For(namespace uint64) Requests {
	index := r.byNamespace.Load()
	if index == nil {
		return nil
	}
	return (*index)[namespace]
}

// Watch counts a namespace's keys for the duration d, once it has a slot. The error is ErrBusy or that of ctx.
func (r *Registry) Watch(ctx context.Context, namespace uint64, byTenant bool, d time.Duration) (*Counter, error) {
	pool := r.adminSlots
	if byTenant {
		pool = r.tenantSlots
	}
	slot, err := pool.Acquire(ctx, namespace)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), ErrBusy)
	}
	defer slot.Release()
	counting, end := context.WithCancel(ctx)
	defer end()
	slot.AllowEnd(end)

	stop := r.start(namespace)
	complete := retry.Sleep(counting, d)
	counter := stop()
	if !complete {
		return nil, cmp.Or(ctx.Err(), ErrBusy)
	}
	return counter, nil
}

// start begins to count a namespace's keys. The caller must call stop once, and then owns the Counter.
func (r *Registry) start(namespace uint64) (stop func() *Counter) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.all) == 0 {
		r.seed = maphash.MakeSeed()
	}
	added := &request{namespace: namespace, seed: r.seed, counter: newCounter(r.seed)}
	r.all = append(r.all, added)
	r.publish()
	return func() *Counter {
		r.remove(added)
		return added.end()
	}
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
