package datanode

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/shard/shardwatch"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const noteBytesMax = 256

// reportSource implements membership.Subject: it supplies the content of this node's reports to the metadata leader.
type reportSource struct {
	n       *Node
	purges  purgeReport
	usage   *command.Usage
	sizes   shardwatch.OwnedSizes
	lag     lagEstimator
	imports importProgress
}

func (n *Node) newReporter() *membership.Reporter {
	usage := command.NewUsage(n.executor)
	usage.GroupID = n.member.GroupID
	return &membership.Reporter{
		Subject: &reportSource{n: n, usage: usage}, ClusterID: n.identity.ClusterID, Client: n.meta, Views: n.views, Log: n.cfg.Log,
		Heard: &n.liveness,
	}
}

func (n *Node) flushReporter() *membership.FlushReporter {
	return &membership.FlushReporter{Flushes: n.executor, Identity: n.identity, Client: n.meta, Views: n.views, Window: membership.FlushWindow}
}

// Report returns the part of the report that is cheap enough to build on every poll.
func (r *reportSource) Report() *atollpb.NodeReport {
	if r.n.isSwitchoverTarget() {
		r.n.syncLog() // This node is about to become the primary, and writes are paused until it has fsynced the whole log.
	}
	if s := r.n.member.Store(); s != nil {
		r.lag.record(time.Now(), s.Log().State())
	}
	report := r.n.buildReport(&r.purges)
	report.Moves, report.StrayCopies, report.StrayCopiesPending = r.n.moves.Report()
	r.n.reportStandbys(report)
	report.Health = r.n.healthFacts()
	if s := r.n.member.Store(); s != nil {
		report.Health.ImportIdleMs = r.imports.idleTimes(r.n.lockingImports(s), time.Now())
	}
	if d := r.n.disk.Load(); d != nil {
		report.Disk = d.report(r.n.member.Store())
		report.Health.DiskLow = d.low
	}
	return report
}

// Awaited reports whether a switchover is waiting for this node's report.
func (r *reportSource) Awaited() bool { return r.n.isSwitchoverTarget() }

// AddTotals adds the numbers of keys and bytes, and the lag of the replicas.
func (r *reportSource) AddTotals(to *atollpb.NodeReport) {
	if s := r.n.member.Store(); s != nil {
		size := r.sizes.Update(s, r.n.views.Current(), r.n.member.GroupID())
		to.Keys, to.Bytes = size.Keys, size.Bytes
		to.Followers = r.lag.followerLags(time.Now(), r.n.member.Followers())
	}
}

// AddUses adds the usage of tokens and namespaces to the report. again means that the previous report may have been
// lost, so its figures are included again.
func (r *reportSource) AddUses(to *atollpb.NodeReport, again bool) {
	if again {
		r.usage.ResendAll()
	}
	to.TokenUses, to.NamespaceUses = r.usage.Collect(r.n.views.Current(), r.n.member.Store(), time.Now())
	to.ActivityMs = uint32(r.usage.CoveredDuration().Milliseconds())
	if to.Load = r.usage.NodeLoad(); to.Load != nil {
		to.Load.MemoryLimitBytes = uint64(max(r.n.cfg.AvailableMemoryBytes, 0))
	}
}

// isSwitchoverTarget reports whether a switchover to this node is in progress. The old primary accepts no writes while
// this node catches up.
func (n *Node) isSwitchoverTarget() bool {
	v := n.views.Current()
	return v != nil && v.Group(n.member.GroupID()).GetPromotion().GetTarget() == n.cfg.NodeID
}

// syncLog fsyncs the log now, instead of waiting for the periodic fsync.
func (n *Node) syncLog() {
	if s := n.member.Store(); s != nil {
		if err := s.SyncLog(); err != nil && !errors.Is(err, store.ErrClosed) {
			n.cfg.Fatal(err)
		}
	}
}

// buildReport builds the basic report. Its cost doesn't depend on the number of namespaces.
func (n *Node) buildReport(purges *purgeReport) *atollpb.NodeReport {
	// Read the status before the log. If the status says that writes have stopped, the log end that is read next is
	// final.
	st := n.member.Status()
	r := &atollpb.NodeReport{
		NodeId: n.cfg.NodeID, Incarnation: n.identity.Incarnation(), ClusterAddr: n.cfg.ClusterAddr, State: st.State, QuiescedRevision: st.Quiesced, Syncing: st.Syncing,
		FormatVersion: rpc.FormatNewest, UpgradeHold: n.cfg.UpgradeHold, Note: noteOf(st.Note), LostKeys: n.member.LostKeys(),
		Backup: n.backups.State(),
	}
	if r.Note == "" && r.LostKeys > 0 {
		r.Note = fmt.Sprintf("holds %d keys whose writes the cluster has lost: see atoll lost show %s", r.LostKeys, n.cfg.NodeID)
	} else if keys := n.member.UnacknowledgedKeys(); r.Note == "" && keys > 0 {
		r.Note = fmt.Sprintf("holds %d keys whose writes were never acknowledged, so nothing is lost: delete them with atoll lost remove %s", keys, n.cfg.NodeID)
	}
	v := n.views.Current()
	if v != nil {
		r.ViewRevision = v.Revision()
	}
	s := n.member.Store()
	if s == nil {
		return r
	}
	if why := n.member.Divergence(); why != "" {
		r.Note = noteOf(why)
	}
	if err := n.checkCurrentHistory(); err != nil && r.State == atollpb.NodeState_NODE_STATE_SERVING {
		r.State = atollpb.NodeState_NODE_STATE_LOADING
		r.Note = noteOf(err.Error())
	}
	if why := readOnly(s); why != "" {
		r.State, r.Note = atollpb.NodeState_NODE_STATE_READ_ONLY, noteOf(why)
	}
	log, applied := s.Log().State(), s.Applied()
	r.Written = &atollpb.Position{HistoryId: applied.History, Epoch: log.LastEpoch, Index: log.Last}
	r.SyncedIndex, r.CommitIndex, r.AppliedIndex = log.SyncedIndex, log.Committed, applied.Index
	r.ImportingNamespaces = slices.Sorted(maps.Keys(n.lockingImports(s)))
	if from := n.member.RestoreWindow(); !from.IsZero() {
		r.RestoreWindowMs = from.UnixMilli()
	}
	if v != nil {
		r.PurgedNamespaces = purges.purgedNamespaceIDs(s, v, n.cfg.NodeID+"/"+n.identity.Incarnation())
	}
	return r
}

// noteOf truncates a message for a report, and removes invalid UTF-8. The message may contain a tenant's key or a path,
// and one invalid string would make protobuf refuse to encode the whole report.
func noteOf(why string) string {
	return strings.ToValidUTF8(why[:min(len(why), noteBytesMax)], "")
}

// readOnly returns the reason why a store refuses writes, or "" if it accepts them.
func readOnly(s *store.Store) string {
	lost := s.CheckFilesPresent()
	switch {
	case lost != nil:
		return lost.Error()
	case s.FirstCorruption() != nil:
		return "damaged data was found: see the node's log output, and check its data directory with atoll debug verify"
	case s.DiskFull():
		return "the disk is full"
	}
	return ""
}

// purgeReport caches the deleted namespaces that this node must report as purged: their rows are durably deleted,
// but the view doesn't record that yet. A primary waits until the in-sync set has the purges. Otherwise the tombstone
// could be removed while a failover can still bring the rows back.
type purgeReport struct {
	store *store.Store
	view  *tenant.View
	gone  int // Number of shards that the store had purged when list was computed.
	list  []uint64
	index uint64 // The log has the purges in list at or before this index.
}

// purgedNamespaceIDs returns the ids of the namespaces to report as purged. The list is recomputed only if the store, the number of
// purged namespaces or the view's deleted namespaces have changed. self is "node id/incarnation".
func (p *purgeReport) purgedNamespaceIDs(s *store.Store, v *tenant.View, self string) []uint64 {
	if p.store != s || p.gone != s.ReclaimedNamespaceCount() || !v.SameTombstones(p.view) {
		gone := s.ReclaimedNamespaces()
		*p = purgeReport{store: s, gone: len(gone), index: s.Applied().Index, list: unrecordedPurges(v, gone, self)}
	}
	p.view = v // Don't keep the old view alive.
	if s.Log().Committed() < p.index {
		return nil
	}
	return p.list
}

// unrecordedPurges returns the namespaces whose shards are all in gone, which is sorted, and whose tombstones don't list the node self yet.
func unrecordedPurges(v *tenant.View, gone []uint64, self string) (list []uint64) {
	if len(gone) == 0 {
		return nil
	}
	remains := func(s placement.Shard) bool {
		_, ok := slices.BinarySearch(gone, uint64(s.ID))
		return !ok
	}
	for ns := range v.Tombstones() {
		if !slices.ContainsFunc(ns.AllShards(), remains) && !slices.Contains(ns.PurgedBy, self) {
			list = append(list, ns.ID)
		}
	}
	return list
}
