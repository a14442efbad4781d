package console

import (
	"sync"
	"time"
)

// expiringMax bounds the entries of an expiringMap.
const expiringMax = 10_000

// expiringMap is a map whose entries expire. When it is full, a new entry replaces the oldest. The zero value is empty.
type expiringMap[T any] struct {
	mu      sync.Mutex
	entries map[string]expiringEntry[T]
	order   []string // The keys, oldest first, including those that were removed early.
}

type expiringEntry[T any] struct {
	value   T
	expires time.Time
}

func (m *expiringMap[T]) put(key string, value T, now, expires time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for len(m.order) >= expiringMax || len(m.order) > 0 && !now.Before(m.entries[m.order[0]].expires) {
		delete(m.entries, m.order[0])
		m.order = m.order[1:]
	}
	if m.entries == nil {
		m.entries = map[string]expiringEntry[T]{}
	}
	m.entries[key], m.order = expiringEntry[T]{value, expires}, append(m.order, key)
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
