package console

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// expiringMax bounds the entries of an expiringMap.
const expiringMax = 10_000

// expiringMap is a map whose entries expire. When it is full, a new entry replaces the oldest of the largest token of the largest
// tenant, so neither a token nor a tenant with many tokens can push out the entries of others. The zero value is empty.
type expiringMap[T any] struct {
	mu      sync.Mutex
	entries map[string]expiringEntry[T]
	order   []ownedKey         // The keys, oldest first, including those that were removed early.
	counts  map[entryOwner]int // The number of each owner's keys in order.
}

// entryOwner identifies the user for whom an entry was added.
type entryOwner struct {
	tenant tenantKey
	token  [sha256.Size]byte // The hash of the token, or of its id.
}

// tenantKey is the id of a token's namespace, or a hash of a person's name. It is 0 if neither is known.
type tenantKey uint64

func tenantOf(caller adminapi.Caller) tenantKey {
	if caller.Person != nil {
		return tenantOfPerson(caller.Person.Name)
	}
	return tenantKey(caller.Token.NamespaceID)
}

func tenantOfPerson(name string) tenantKey {
	sum := sha256.Sum256([]byte(name))
	return tenantKey(binary.BigEndian.Uint64(sum[:]))
}

type ownedKey struct {
	key   string
	owner entryOwner
}

type expiringEntry[T any] struct {
	value   T
	expires time.Time
}

// put adds an entry on behalf of a tenant's token.
func (m *expiringMap[T]) put(tenant tenantKey, token, key string, value T, now, expires time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.order) > 0 && !now.Before(m.entries[m.order[0].key].expires) {
		m.forget(m.order[0])
		m.order = m.order[1:]
	}
	if len(m.order) >= expiringMax {
		largest := m.largestOwner()
		oldest := slices.IndexFunc(m.order, func(k ownedKey) bool { return k.owner == largest })
		m.forget(m.order[oldest])
		m.order = slices.Delete(m.order, oldest, oldest+1)
	}
	if m.entries == nil {
		m.entries = map[string]expiringEntry[T]{}
		m.counts = map[entryOwner]int{}
	}
	owner := entryOwner{tenant, sha256.Sum256([]byte(token))}
	m.entries[key] = expiringEntry[T]{value, expires}
	m.order = append(m.order, ownedKey{key, owner})
	m.counts[owner]++
}

// largestOwner returns the owner that must yield an entry.
func (m *expiringMap[T]) largestOwner() entryOwner {
	byTenant := map[tenantKey]int{}
	for owner, count := range m.counts {
		byTenant[owner.tenant] += count
	}
	tenant, _ := fairshare.Largest(maps.Keys(byTenant), func(tenant tenantKey) int { return byTenant[tenant] })
	largest, _ := fairshare.Largest(maps.Keys(m.counts), func(owner entryOwner) int {
		if owner.tenant != tenant {
			return 0
		}
		return m.counts[owner]
	})
	return largest
}

// forget removes an entry from everything but order.
func (m *expiringMap[T]) forget(k ownedKey) {
	delete(m.entries, k.key)
	m.counts[k.owner]--
	if m.counts[k.owner] == 0 {
		delete(m.counts, k.owner)
	}
}

// get returns the value of a key that has not expired, and removes the key if asked.
func (m *expiringMap[T]) get(key string, now time.Time, remove bool) (T, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.entries[key]
	if remove {
		delete(m.entries, key)
	}
	return e.value, now.Before(e.expires)
}
