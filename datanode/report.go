package datanode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const noteBytesMax = 256

// reported is this node as its reports tell of it.
type reported struct {
	n       *Node
	purges  purgeReport
	usage   *command.Usage
	pace    pace
	imports importProgress
}

func (n *Node) reporter() *membership.Reporter {
	return &membership.Reporter{
		Subject: &reported{n: n, usage: command.NewUsage(n.executor)}, ClusterID: n.identity.ClusterID, Client: n.meta, Views: n.views, Log: n.cfg.Log,
	}
}

func (n *Node) flushReporter() *membership.FlushReporter {
	return &membership.FlushReporter{Flushes: n.executor, Identity: n.identity, Client: n.meta, Views: n.views, Window: membership.FlushWindow}
}

// Report is membership.Subject.
func (r *reported) Report() *atollpb.NodeReport {
	if r.n.promoted() {
		r.n.syncLog() // writers wait for it
	}
	if s := r.n.member.Store(); s != nil {
		r.pace.note(time.Now(), s.Log().State())
	}
	report := r.n.buildReport(&r.purges)
	report.Health = r.n.health()
	if s := r.n.member.Store(); s != nil {
		report.Health.ImportIdleMs = r.imports.idle(s, report.ImportingNamespaces, time.Now())
	}
	if d := r.n.disk.Load(); d != nil {
		report.Disk, report.Health.DiskLow = d.use, d.low
	}
	return report
}

// Awaited is membership.Subject.
func (r *reported) Awaited() bool { return r.n.promoted() }

// AddTotals is membership.Subject.
func (r *reported) AddTotals(to *atollpb.NodeReport) {
	if s := r.n.member.Store(); s != nil {
		total := s.Total()
		to.Keys, to.Bytes = uint64(max(0, total.Keys)), uint64(max(0, total.Bytes))
		to.Followers = r.pace.followers(time.Now(), r.n.member.Followers())
	}
}

// AddUses is membership.Subject.
func (r *reported) AddUses(to *atollpb.NodeReport, again bool) {
	if again {
		r.usage.Again()
	}
	to.TokenUses, to.NamespaceUses = r.usage.Collect(r.n.views.Current(), r.n.member.Store(), time.Now())
}

// promoted says that this node is to become the primary, which has stopped writing until it has all.
func (n *Node) promoted() bool {
	v := n.views.Current()
	return v != nil && v.Group(n.member.GroupID()).GetPromotion().GetTarget() == n.cfg.NodeID
}

// syncLog fsyncs what the log holds, without waiting for the time of it.
func (n *Node) syncLog() {
	if s := n.member.Store(); s != nil {
		if err := s.SyncLog(); err != nil && !errors.Is(err, store.ErrClosed) {
			n.cfg.Fatal(err)
		}
	}
}

// buildReport is what can be had at every check, whatever the number of namespaces.
func (n *Node) buildReport(purges *purgeReport) *atollpb.NodeReport {
	st := n.member.Status() // before the log: the end of a quiesced one is final
	r := &atollpb.NodeReport{
		NodeId: n.cfg.NodeID, Incarnation: n.identity.Incarnation(), ClusterAddr: n.cfg.ClusterAddr, State: st.State, QuiescedRevision: st.Quiesced, Syncing: st.Syncing,
		FormatVersion: rpc.FormatNewest, Note: noteOf(st.Note), LostKeys: n.member.LostKeys(),
		Backup: n.backups.State(),
	}
	if r.Note == "" && r.LostKeys > 0 {
		r.Note = fmt.Sprintf("keeps %d keys of writes that the cluster has lost: atoll lost show %s", r.LostKeys, n.cfg.NodeID)
	}
	v := n.views.Current()
	if v != nil {
		r.ViewRevision = v.Revision()
	}
	s := n.member.Store()
	if s == nil {
		return r
	}
	if why := n.member.Differs(); why != "" {
		r.Note = noteOf(why)
	}
	if why := readOnly(s); why != "" {
		r.State, r.Note = atollpb.NodeState_NODE_STATE_READ_ONLY, noteOf(why)
	}
	log, applied := s.Log().State(), s.Applied()
	r.Written = &atollpb.Position{HistoryId: applied.History, Epoch: log.LastEpoch, Index: log.Last}
	r.SyncedIndex, r.CommitIndex, r.AppliedIndex = log.SyncedIndex, log.Committed, applied.Index
	r.ImportingNamespaces = s.Importing()
	if from := n.member.RestoreWindow(); !from.IsZero() {
		r.RestoreWindowMs = from.UnixMilli()
	}
	if v != nil {
		r.PurgedNamespaces = purges.update(s, v, n.cfg.NodeID+"/"+n.identity.Incarnation())
	}
	return r
}

// noteOf makes a report's note of what may name a tenant's key or a path: a report with anything but UTF-8 isn't sent at all.
func noteOf(why string) string {
	return strings.ToValidUTF8(why[:min(len(why), noteBytesMax)], "")
}

// readOnly says why a store takes no writes, empty if it does.
func readOnly(s *store.Store) string {
	lost := s.Lost()
	switch {
	case lost != nil:
		return lost.Error()
	case s.Damaged() != nil:
		return "damaged data was found: see the log and atoll debug verify"
	case s.DiskFull():
		return "the disk is full"
	}
	return ""
}

// purgeReport is the tombstones whose rows are gone here, and that a view doesn't know it of.
type purgeReport struct {
	store *store.Store
	view  *tenant.View
	gone  int // namespaces that the store had purged
	list  []uint64
}

// update looks at the tombstones if there are others, or the store has purged more, since the last time. self is the node with its incarnation.
func (p *purgeReport) update(s *store.Store, v *tenant.View, self string) []uint64 {
	gone := s.Purged()
	if p.store == s && p.gone == len(gone) && v.SameTombstones(p.view) {
		p.view = v // and lets go of the old one
		return p.list
	}
	*p = purgeReport{store: s, view: v, gone: len(gone)}
	if len(gone) == 0 {
		return nil
	}
	for ns := range v.Tombstones() {
		if _, ok := slices.BinarySearch(gone, ns.ID); ok && !slices.Contains(ns.PurgedBy, self) {
			p.list = append(p.list, ns.ID)
		}
	}
	return p.list
}
