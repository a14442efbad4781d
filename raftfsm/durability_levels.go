package raftfsm

import (
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// guaranteed reports whether a durability level requires a write to be replicated before it is acknowledged.
func guaranteed(d atollpb.Durability) bool { return d >= atollpb.Durability_DURABILITY_REPLICATED }

// durabilityDemands returns the cluster format version that a durability level requires.
func durabilityDemands(d atollpb.Durability) uint64 {
	if guaranteed(d) {
		return feature.Failover.Format()
	}
	return 1
}

// checkDurabilityAvailable returns an error if a durability level is unknown or not available in a group yet. The levels `replicated`
// and `durable` need an in-sync set, which tells the primary which nodes a write must wait for. The unspecified level
// is always accepted.
func (t *txn) checkDurabilityAvailable(group uint32, field string, d atollpb.Durability) *Error {
	switch {
	case d < 0 || d > atollpb.Durability_DURABILITY_DURABLE:
		return refuse(CodeInvalid, field, "%s %d is unknown: use async, local, replicated or durable", field, d)
	case !guaranteed(d):
		return nil
	case !feature.Failover.EnabledAt(t.Format()): // Older releases apply the same log, so this error must be identical to theirs.
		return refuse(CodeInvalid, field, "durability replicated and durable are not available in this version: use async or local")
	}
	if _, _, err := t.failoverConfig(group); err != nil {
		err.Field = field
		err.Message = "the durabilities replicated and durable are not available yet: " + err.Message
		return err
	}
	return nil
}

// durabilityForNewNamespace returns the durability of a new namespace: d if specified, else the cluster's default, else async.
func (r reader) durabilityForNewNamespace(d atollpb.Durability) atollpb.Durability {
	if d == atollpb.Durability_DURABILITY_UNSPECIFIED {
		d = r.Cluster().GetDefaultDurability()
	}
	return max(d, atollpb.Durability_DURABILITY_ASYNC)
}
