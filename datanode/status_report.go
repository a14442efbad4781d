package datanode

import (
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/shard/shardwatch"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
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
	usage := command.NewUsage(n.sessions.executor)
	usage.GroupID = n.member.GroupID
	return &membership.Reporter{
		Subject:   &reportSource{n: n, usage: usage},
		ClusterID: n.identity.ClusterID,
		Client:    n.meta,
		Views:     n.views,
		Heard:     &n.liveness,
		Log:       n.cfg.Log,
	}
}

// Report returns the part of the report that is cheap enough to build on every poll.
func (r *reportSource) Report() *atollpb.NodeReport {
	n := r.n
	if n.isSwitchoverTarget() {
		n.syncLog() // This node is about to become the primary, and writes are paused until it has fsynced the whole log.
	}
	if s := n.member.Store(); s != nil {
		r.lag.record(time.Now(), s.Log().State())
	}
	report := n.buildReport(&r.purges)
	n.reportMoves(report)
	n.reportStandbys(report)
	report.Health = n.healthFacts()
	if s := n.member.Store(); s != nil {
		report.Health.ImportIdleMs = r.imports.idleTimes(n.lockingImports(s), time.Now())
	}
	n.reportDisk(report)
	return report
}

// Awaited reports whether a switchover is waiting for this node's report.
func (r *reportSource) Awaited() bool { return r.n.isSwitchoverTarget() }

// AddTotals adds the numbers of keys and bytes, and the lag of the replicas.
func (r *reportSource) AddTotals(to *atollpb.NodeReport) {
	if s := r.n.member.Store(); s != nil {
		size := r.sizes.Update(s, r.n.views.Current(), r.n.member.GroupID())
		to.Keys = size.Keys
		to.Bytes = size.Bytes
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
	to.Load = r.usage.NodeLoad()
	if to.Load != nil {
		to.Load.MemoryLimitBytes = uint64(max(r.n.cfg.AvailableMemoryBytes, 0))
		to.Load.MemoryBudgetBytes = uint64(max(r.n.cfg.MemoryBudgetBytes, 0))
	}
}

// buildReport builds the basic report. Its cost doesn't depend on the number of namespaces.
func (n *Node) buildReport(purges *purgeReport) *atollpb.NodeReport {
	// Read the status before the log. If the status says that writes have stopped, the log end that is read next is
	// final.
	st := n.member.Status()
	r := &atollpb.NodeReport{
		NodeId:           n.cfg.NodeID,
		Incarnation:      n.identity.Incarnation(),
		ClusterAddr:      n.cfg.ClusterAddr,
		State:            st.State,
		QuiescedRevision: st.Quiesced,
		Syncing:          st.Syncing,
		FormatVersion:    rpc.FormatNewest,
		UpgradeHold:      n.cfg.UpgradeHold,
		Note:             noteOf(st.Note),
		LostKeys:         n.member.LostKeys(),
		Backup:           n.backups.State(),
	}
	if r.Note == "" {
		r.Note = n.lostWritesNote(r.LostKeys)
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
	if err := n.checkCurrentLineage(); err != nil && r.State == atollpb.NodeState_NODE_STATE_SERVING {
		r.State = atollpb.NodeState_NODE_STATE_LOADING
		r.Note = noteOf(err.Error())
	}
	if why := readOnly(s); why != "" {
		r.State = atollpb.NodeState_NODE_STATE_READ_ONLY
		r.Note = noteOf(why)
	}
	log := s.Log().State()
	applied := s.Applied()
	r.Written = &atollpb.Position{HistoryId: applied.History, Epoch: log.LastEpoch, Index: log.Last}
	r.SyncedIndex = log.SyncedIndex
	r.CommitIndex = log.Committed
	r.AppliedIndex = applied.Index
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

// healthFacts returns the facts from which the metadata service derives this node's problems.
func (n *Node) healthFacts() *atollpb.DataHealth {
	h := &atollpb.DataHealth{
		Following:     n.member.Status().SourceUp,
		Differs:       noteOf(n.member.Divergence()),
		DivergedSaves: uint64(n.member.DivergedSaves()),
	}
	wait, awaited := n.member.CommitWait()
	h.CommitWaitMs = wait.Milliseconds()
	h.Awaited = awaited
	h.Unreachable = n.forwarding.handoffs.Unreachable()
	if n.cfg.Identity != nil {
		own, _ := n.cfg.Identity.Certificates()
		h.Certificates = mtls.AppendLife(h.Certificates, "cluster", own)
	}
	if n.sessions.certificates != nil {
		h.Certificates = mtls.AppendLife(h.Certificates, "resp", n.sessions.certificates.Current().Certificates[0].Leaf)
	}
	if s := n.member.Store(); s != nil {
		h.DiskFull = s.DiskFull()
		h.Damaged = s.FirstCorruption() != nil
		h.DirectoryLost = s.CheckFilesPresent() != nil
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

// samplesMax bounds the number of samples that a lagEstimator keeps.
const samplesMax = 1024

// logSample records where the log ended at one time.
type logSample struct {
	at     time.Time
	last   uint64
	offset uint64 // In bytes.
}

// lagEstimator samples the growth of the log, to convert a replica's lag in entries to bytes and time. Older samples
// are thinned out, so the estimate gets coarser as the lag grows.
type lagEstimator struct{ samples []logSample }

// record adds a sample if the end of the log has moved. If the log was truncated, it drops the earlier samples.
func (e *lagEstimator) record(now time.Time, log replog.State) {
	if n := len(e.samples); n > 0 {
		newest := e.samples[n-1]
		if newest.last == log.Last {
			return
		}
		if newest.last > log.Last {
			e.samples = nil
		}
	}
	if len(e.samples) == samplesMax {
		kept := e.samples[:0]
		for i := 0; i < samplesMax; i += 2 {
			kept = append(kept, e.samples[i])
		}
		e.samples = kept
	}
	e.samples = append(e.samples, logSample{now, log.Last, log.EndOffset})
}

// estimateLag estimates the lag of a replica that has written the log up to the given index. bytes is an upper bound, and
// age is a lower bound.
func (e *lagEstimator) estimateLag(now time.Time, written uint64) (bytes uint64, age time.Duration) {
	i := sort.Search(len(e.samples), func(i int) bool { return e.samples[i].last > written })
	if i == len(e.samples) {
		return 0, 0
	}
	return e.samples[len(e.samples)-1].offset - e.samples[max(i-1, 0)].offset, now.Sub(e.samples[i].at)
}

// followerLags returns the lag of each of a primary's replicas.
func (e *lagEstimator) followerLags(now time.Time, list []replication.FollowerStatus) []*atollpb.FollowerReport {
	if len(e.samples) == 0 {
		return nil
	}
	var all []*atollpb.FollowerReport
	last := e.samples[len(e.samples)-1].last
	for _, f := range list {
		bytes, age := e.estimateLag(now, f.Written)
		all = append(all, &atollpb.FollowerReport{NodeId: f.NodeID, Entries: last - min(last, f.Written), Bytes: bytes, Ms: age.Milliseconds()})
	}
	return all
}
