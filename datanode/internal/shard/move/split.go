package move

import (
	"errors"
	"fmt"
	"math"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Reasons to refuse a split.
var (
	errRestoring = errors.New("a restore of the namespace is in progress: wait for it, or stop it")
	errOverShare = errors.New("raise the limit, or spread the keys over more hash tags")
)

// isPermanent reports whether another attempt would fail for the same reason, until an operator acts.
func isPermanent(err error) bool {
	return errors.Is(err, errRestoring) || errors.Is(err, errOverShare) || errors.Is(err, store.ErrSplitDuringImport) ||
		errors.Is(err, store.ErrSplitWithIndexes) || errors.Is(err, store.ErrCrossSlotRule)
}

// checkNoRestore refuses a split while a restore writes to the namespace, because the restore couldn't finish in a retired shard.
func (s *sender) checkNoRestore() error {
	if restoring := s.worker.cfg.Restoring; s.isSplit() && restoring != nil && restoring(s.children[0].Namespace) {
		return errRestoring
	}
	return nil
}

// checkShare fails if the child of a split holds more than its share of one of the namespace's hard limits. ns may be nil.
//
// A full cache is at its limit, so about half of its children are a little above their share, and evict the difference.
// A cache's child may therefore exceed its share by a tenth, plus four standard deviations of its number of keys.
func checkShare(ns *tenant.Namespace, child placement.Shard, used store.Counters) error {
	if ns == nil || ns.Limits == nil {
		return nil
	}
	tolerance := 0.0
	if ns.Eviction != atollpb.EvictionPolicy_EVICTION_POLICY_NOEVICTION {
		tolerance = 0.1 + 4/math.Sqrt(float64(max(used.Keys, 1)))
	}
	check := func(unit string, amount int64, limit uint64) error {
		if share := child.Slots.Share(limit); limit != 0 && float64(amount) > float64(share)*(1+tolerance) {
			return fmt.Errorf("slots %v have %d %s, but their share of the limit of %d is %d: %w", child.Slots, amount, unit, limit, share, errOverShare)
		}
		return nil
	}
	if err := check("keys", used.Keys, ns.Limits.Keys.Hard); err != nil {
		return err
	}
	return check("bytes", used.Bytes, ns.Limits.Bytes.Hard)
}
