package atollpb

import (
	"strings"
	"testing"
)

// The values are stored in Raft logs and views, so each name must keep its value.
func TestEvictionPolicyNames(t *testing.T) {
	const all = "noeviction, allkeys-lru, allkeys-lfu, allkeys-random, volatile-lru, volatile-lfu, volatile-random, volatile-ttl"
	for i, name := range strings.Split(all, ", ") {
		policy, err := ParseEvictionPolicy(strings.ToUpper(name))
		if err != nil || policy != EvictionPolicy(i) || policy.Name() != name || policy.Evicts() != (i > 0) {
			t.Errorf("%s is %v, %v", name, policy, err)
		}
	}
	for _, name := range []string{"", "lru", "allkeys_lru", "1"} {
		if _, err := ParseEvictionPolicy(name); err == nil || !strings.HasSuffix(err.Error(), all) {
			t.Errorf("%q: %v", name, err)
		}
	}
}
