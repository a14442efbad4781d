package admin

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/network/connlimit"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The limits on tenants' requests to one metadata node. All tokens of a namespace share its limits. A person without a
// cluster role has such limits of their own.
const (
	tenantRequestsPerSecond = 50
	tenantBurst             = 200
	tenantsTrackedMax       = 10_000 // tenants that have a bucket that is not full
	tenantSweepEvery        = time.Second
	// Each change displaces an old record of the audit log, so an owner's changes have a much lower rate.
	ownerChangeEvery = time.Minute
	ownerChangeBurst = 200
)

// tenantLimiter keeps tenants from overloading the metadata service (P9), where every request costs a linearizable
// read. Viewers, operators and admins are not limited, so tenants can't use up their share.
type tenantLimiter struct {
	slots *fairshare.Pool[uint64] // The requests in progress, by caller.limitKey.

	mu    sync.Mutex
	loads map[uint64]*tenantLoad // by caller.limitKey
	swept time.Time
}

// tenantLoad is the load of one namespace or person. The limiter's mutex guards it.
type tenantLoad struct {
	bucket  *rate.Limiter
	changes *rate.Limiter
}

// admit counts a request against the limits of a caller's limitKey, and returns its slot, which the caller must release. It waits if
// tenants hold all slots. It returns nil for the key 0, which is not limited, and a too_much problem if a limit is reached.
func (l *tenantLimiter) admit(ctx context.Context, key uint64, now func() time.Time) (*requestSlot, error) {
	if key == 0 {
		return nil, nil
	}
	who := "a namespace"
	if key&personBit != 0 {
		who = "a person"
	}
	limits := fairshare.APIRequests.Limits()
	if connections, limited := connlimit.Max(ctx); limited { // Tenants leave half of the port's connections to other callers.
		l.slots.Resize(min(limits.Slots, (connections+1)/2))
	}
	slot, err := l.slots.Request(key)
	if err != nil {
		return nil, newProblem(adminapi.CodeTooMuch, "%s may have at most %d API requests in progress, so this request was not executed: retry in a second", who, limits.HolderRequestsMax)
	}
	if !slot.Granted() {
		defer connlimit.HoldWaiting(ctx, key)()
	}
	if err := slot.Wait(ctx); err != nil {
		slot.Release()
		return nil, busyProblem()
	}
	if p := l.countRequest(key, who, now()); p != nil {
		slot.Release()
		return nil, p
	}
	return slot, nil
}

// countRequest counts a request against the rate of a key. who describes the key's owner for the problem.
func (l *tenantLimiter) countRequest(key uint64, who string, now time.Time) *problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	load := l.loadOf(key, now)
	if load == nil {
		return busyProblem()
	}
	if !load.bucket.AllowN(now, 1) {
		return newProblem(adminapi.CodeTooMuch, "%s may make at most %d API requests a second, in bursts of up to %d, so this request was not executed: retry in a second",
			who, tenantRequestsPerSecond, tenantBurst)
	}
	return nil
}

// allowChange counts a change against the rate that a namespace's owners share, whether they are tokens or people.
func (l *tenantLimiter) allowChange(namespaceID uint64, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	load := l.loadOf(namespaceID, now)
	return load != nil && load.changes.AllowN(now, 1)
}

// loadOf returns the load under a key, or nil if there is no room for a new one. The caller holds the mutex.
func (l *tenantLimiter) loadOf(key uint64, now time.Time) *tenantLoad {
	l.sweep(now)
	if l.loads[key] == nil && len(l.loads) < tenantsTrackedMax {
		l.loads[key] = &tenantLoad{bucket: rate.NewLimiter(tenantRequestsPerSecond, tenantBurst), changes: rate.NewLimiter(rate.Every(ownerChangeEvery), ownerChangeBurst)}
	}
	return l.loads[key]
}

// release ends a request that admit has counted. It does nothing if slot is nil.
func (l *tenantLimiter) release(slot *requestSlot) {
	if slot != nil {
		slot.Release()
	}
}

// sweep forgets the tenants whose buckets are full. A new entry is in the same state, so no tenant gains by that.
func (l *tenantLimiter) sweep(now time.Time) {
	if l.loads == nil {
		l.loads = map[uint64]*tenantLoad{}
	}
	if now.Sub(l.swept) < tenantSweepEvery {
		return
	}
	l.swept = now
	maps.DeleteFunc(l.loads, func(_ uint64, load *tenantLoad) bool {
		return load.bucket.TokensAt(now) >= tenantBurst && load.changes.TokensAt(now) >= ownerChangeBurst
	})
}
