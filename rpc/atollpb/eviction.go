package atollpb

import (
	"fmt"
	"strings"
)

// Evicts reports whether the policy deletes keys, which every policy but noeviction does.
func (x EvictionPolicy) Evicts() bool { return x != EvictionPolicy_EVICTION_POLICY_NOEVICTION }

// Name returns the policy's name in Redis' maxmemory-policy setting, such as "allkeys-lru".
func (x EvictionPolicy) Name() string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(x.String(), "EVICTION_POLICY_"), "_", "-"))
}

// EvictionPolicyNames returns the names of all policies, indexed by their values.
func EvictionPolicyNames() []string {
	names := make([]string, len(EvictionPolicy_name))
	for i := range names {
		names[i] = EvictionPolicy(i).Name()
	}
	return names
}

// ParseEvictionPolicy returns the policy with this name, in any letter case, as Redis accepts it. The error lists the
// policies, and is meant to follow the name of the field.
func ParseEvictionPolicy(name string) (EvictionPolicy, error) {
	names := EvictionPolicyNames()
	for i, known := range names {
		if strings.EqualFold(name, known) {
			return EvictionPolicy(i), nil
		}
	}
	return 0, fmt.Errorf("%.64q is not an eviction policy: the policies are %s", name, strings.Join(names, ", "))
}
