package console

import (
	"strconv"
	"testing"
	"time"
)

func TestLargestOwnerLosesEntries(t *testing.T) {
	var m expiringMap[bool]
	now := time.Now()
	m.put(1, "small", "signed out", true, now, now.Add(time.Hour))
	for i := range expiringMax {
		m.put(1, "large", strconv.Itoa(i), true, now, now.Add(time.Hour))
	}
	if _, ok := m.get("signed out", now, false); !ok {
		t.Error("one token has pushed out the entry of another")
	}
}

func TestTenantWithManyTokensLosesEntries(t *testing.T) {
	var m expiringMap[bool]
	now := time.Now()
	m.put(1, "small", "first", true, now, now.Add(time.Hour))
	m.put(1, "small", "second", true, now, now.Add(time.Hour))
	for i := range expiringMax {
		m.put(2, strconv.Itoa(i), strconv.Itoa(i), true, now, now.Add(time.Hour))
	}
	if _, ok := m.get("first", now, false); !ok {
		t.Error("one tenant has pushed out the entry of another")
	}
}

func TestExpiringMapIsBounded(t *testing.T) {
	var m expiringMap[int]
	now := time.Now()
	expires := now.Add(time.Minute)
	for i := range 2 * expiringMax {
		m.put(1, "token", strconv.Itoa(i), i, now, expires)
	}
	_, hasOlder := m.get(strconv.Itoa(expiringMax-1), now, false)
	oldest, ok := m.get(strconv.Itoa(expiringMax), now, false)
	if hasOlder || !ok || oldest != expiringMax || len(m.entries) != expiringMax || len(m.order) != expiringMax {
		t.Errorf("a full map has %d entries and %d keys, an older entry: %v, the oldest: %d, %v", len(m.entries), len(m.order), hasOlder, oldest, ok)
	}
	if _, ok := m.get(strconv.Itoa(expiringMax), expires, false); ok {
		t.Error("an entry is returned at the time of its expiry")
	}
	if m.put(1, "token", "new", 0, expires, expires.Add(time.Minute)); len(m.entries) != 1 || len(m.order) != 1 {
		t.Errorf("expired entries remain: %d entries and %d keys", len(m.entries), len(m.order))
	}
}
