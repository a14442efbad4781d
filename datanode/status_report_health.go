package datanode

import (
	"bytes"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// healthFacts returns the facts from which the metadata service derives this node's problems.
func (n *Node) healthFacts() *atollpb.DataHealth {
	h := &atollpb.DataHealth{Following: n.member.Status().SourceUp, Differs: noteOf(n.member.Divergence()), DivergedSaves: uint64(n.member.DivergedSaves())}
	wait, awaited := n.member.CommitWait()
	h.CommitWaitMs = wait.Milliseconds()
	h.Awaited = awaited
	h.Unreachable = n.server.Handoffs.Unreachable()
	if n.cfg.Identity != nil {
		own, _ := n.cfg.Identity.Certificates()
		h.Certificates = mtls.AppendLife(h.Certificates, "cluster", own)
	}
	if n.certificates != nil {
		h.Certificates = mtls.AppendLife(h.Certificates, "resp", n.certificates.Current().Certificates[0].Leaf)
	}
	if s := n.member.Store(); s != nil {
		h.DiskFull, h.Damaged, h.DirectoryLost = s.DiskFull(), s.FirstCorruption() != nil, s.CheckFilesPresent() != nil
		h.HousekeepingFailures = housekeepingFailures(s, n.views.Current())
		h.RefusesReplicated = s.Role() == store.Primary && !s.HasWriteQuorum(store.Replicated)
	}
	return h
}

// housekeepingFailures returns the store's failing background work, by namespace instead of by shard. v may be nil.
func housekeepingFailures(s *store.Store, v *tenant.View) (list []*atollpb.HousekeepingFailure) {
	if v == nil {
		return nil
	}
	for _, f := range store.HousekeepingFailures(s) {
		if _, ns := v.Shard(placement.ShardID(f.Namespace)); ns != nil {
			list = append(list, &atollpb.HousekeepingFailure{NamespaceId: ns.ID, Task: f.Task, Error: noteOf(f.Err.Error())})
		}
	}
	return list
}

// lockingImports returns, by namespace, the imports of the shards in this group that an import has locked. The stale or
// incoming copy of a move has the import's rows too, but the import goes on in the owner.
func (n *Node) lockingImports(s *store.Store) map[uint64][]store.Import {
	v, imports := n.views.Current(), make(map[uint64][]store.Import)
	for _, namespace := range s.ImportingNamespaces() {
		id := placement.ShardID(namespace)
		if v != nil {
			if shard, ns := v.Shard(id); ns != nil {
				if namespace = ns.ID; !shard.IsActive() || shard.Owner() != n.member.GroupID() {
					continue
				}
			}
		}
		imports[namespace] = append(imports[namespace], s.Shard(id).Imports()...)
	}
	return imports
}

// importProgress records, for each namespace that is importing data from Redis, when the import last advanced.
type importProgress map[uint64]importPositions

type importPositions struct {
	imports []store.Import
	since   time.Time
}

// idleTimes returns, for each of the namespaces, the milliseconds since its imports were first seen at their current
// positions.
func (p *importProgress) idleTimes(namespaces map[uint64][]store.Import, now time.Time) map[uint64]int64 {
	if len(namespaces) == 0 {
		*p = nil
		return nil
	}
	same := func(a, b store.Import) bool { return a.Name == b.Name && bytes.Equal(a.Position, b.Position) }
	next, idle := importProgress{}, map[uint64]int64{}
	for id, imports := range namespaces {
		last, known := (*p)[id]
		if !known || !slices.EqualFunc(imports, last.imports, same) {
			last = importPositions{imports, now}
		}
		next[id], idle[id] = last, now.Sub(last.since).Milliseconds()
	}
	*p = next
	return idle
}
