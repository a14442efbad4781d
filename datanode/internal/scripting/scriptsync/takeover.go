package scriptsync

import (
	"slices"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// followView queues the transfers that the current view calls for. Sessions call it too, because they may see a view before Run does.
func (s *Syncer) followView() {
	if s.seen.Load() == s.cfg.Views.Current() {
		return
	}
	group := s.cfg.GroupID()
	s.mu.Lock()
	defer s.mu.Unlock()
	before, now := s.seen.Load(), s.cfg.Views.Current()
	defer s.seen.Store(now)
	if before == nil || now == nil || !feature.ScriptCopies.EnabledAt(now.FormatVersion()) {
		return
	}
	s.followSwitchover(before.Group(group), now.Group(group))
	for changed := range now.DifferingNamespaces(before) {
		was, is := before.Namespace(changed.ID), now.Namespace(changed.ID)
		if !exists(is) {
			delete(s.receipts, changed.ID)
			continue
		}
		if !exists(was) || changed != is {
			continue
		}
		for _, source := range formerOwners(was, is, group) {
			s.enqueue(order{namespace: is.ID, node: now.Group(source).GetPrimary(), revision: now.Revision()})
		}
		if len(formerOwners(is, was, group)) > 0 { // Another group takes over from this one.
			s.markNeeded()
		}
	}
}

// followSwitchover makes a new primary fetch all scripts of its predecessor. After a failover it doesn't try, because commands would
// wait for a node that has failed. That node's sessions either end with it, or arrive and name its caches.
func (s *Syncer) followSwitchover(was, is *atollpb.Group) {
	if !isSwitchover(was, is) {
		return
	}
	previous := is.GetRecord().GetBefore()
	predecessor := was.GetPrimary()
	if previous.GetEpoch() > was.GetEpoch() { // This node has skipped the views of an epoch.
		predecessor = previous.GetPrimary().GetNode()
	}
	switch s.cfg.NodeID {
	case predecessor:
		s.markNeeded()
	case is.GetPrimary():
		if predecessor != "" {
			s.enqueue(order{namespace: allNamespaces, node: predecessor, revision: is.GetEpoch()})
		}
	}
}

// isSwitchover reports whether a group has a new epoch, to which the former primary has agreed.
func isSwitchover(was, is *atollpb.Group) bool {
	previous := is.GetRecord().GetBefore()
	switch {
	case was.GetEpoch() == is.GetEpoch():
		return false
	case was.GetPromotion() != nil:
		return is.GetRecord() == nil || previous.GetEnded()
	}
	return previous.GetOpened() // Only the former primary's own answer sets Opened. A crash sets Ended too.
}

// formerOwners returns the groups from which a group takes over clients between two records of a namespace. Plain clients are served by
// the group of slot 0, and those in cluster mode by the group of each slot.
func formerOwners(was, is *tenant.Namespace, group uint32) (sources []uint32) {
	former, present := was.ActiveShards(), is.ActiveShards()
	if !is.ClusterMode {
		former, present = former[:1], present[:1]
	}
	for _, shard := range present {
		if shard.Owner() != group {
			continue
		}
		for _, old := range former {
			overlaps := old.Slots.First <= shard.Slots.Last && shard.Slots.First <= old.Slots.Last
			if overlaps && old.Owner() != group && !slices.Contains(sources, old.Owner()) {
				sources = append(sources, old.Owner())
			}
		}
	}
	return sources
}

func exists(ns *tenant.Namespace) bool { return ns != nil && !ns.Deleted() }
