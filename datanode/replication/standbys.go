package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/atolldb/atoll/rpc/outage"
	"github.com/prometheus/client_golang/prometheus"
)

// This file connects the log streams to the table of package standby, which explains it.

const standbySaveEvery = 5 * time.Second

// initStandbys makes every store that the member opens retain the log for absent nodes, from its first retention check on.
func (m *Member) initStandbys() {
	m.standbys.Self = m.cfg.NodeID
	m.standbyFile = standby.File{FS: m.cfg.FS, Dir: m.cfg.Dir}
	base := m.cfg.Options
	m.cfg.Options = func(dir string) store.Options {
		options := base(dir)
		options.LogNeededAfter = m.standbys.NeededAfter
		return options
	}
}

// maintainStandbys keeps the table's rows in line with the view, and stores the table, until ctx ends.
func (m *Member) maintainStandbys(ctx context.Context) {
	var failing outage.Teller
	save := func() {
		err := m.standbyFile.Save(&m.standbys)
		if err == nil {
			return
		}
		if tell, times := failing.RecordFailure(time.Now(), err.Error()); tell {
			m.cfg.Logger.Warn("can't store the progress of the standbys", "err", err, "times", times)
		}
	}
	defer save()
	var due <-chan time.Time
	for {
		changed := m.cfg.Views.Changed()
		if v := m.cfg.Views.Current(); v != nil {
			g := v.Group(m.GroupID())
			m.standbys.SetNodes(g.GetHistoryId(), standby.TrackedNodes(v, g))
		}
		if due == nil && m.standbys.InUse() {
			due = time.After(standbySaveEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-due:
			due = nil
			save()
		}
	}
}

// collectProgress copies the followers' last acknowledgements to the table. It returns the primary's log, or false on a replica.
func (o *source) collectProgress() (log replog.State, primary bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.store == nil {
		return log, false
	}
	log = o.store.Log().State()
	cfg := &o.m.cfg
	o.m.standbys.RecordAck(standby.Ack{
		NodeID: cfg.NodeID, Incarnation: cfg.Incarnation, Heard: cfg.Now(), Index: min(log.Committed, log.SyncedIndex), Complete: true,
	})
	for k := range o.followers {
		k.mu.Lock()
		if written := k.ack.GetWrittenIndex(); written != 0 {
			o.m.standbys.RecordAck(standby.Ack{
				NodeID: k.nodeID, Incarnation: k.member.Incarnation, Heard: k.heard, Index: min(k.ack.GetAppliedIndex(), k.ack.GetSyncedIndex()),
				Complete: written >= log.Last, ReachedMS: k.ack.GetReachedMs(), Staged: k.staged,
			})
		}
		k.mu.Unlock()
	}
	return log, true
}

// addProgress adds the primary's time and its table to a periodic heartbeat, if the group spans regions.
func (m *Member) addProgress(h *atollpb.SourceHeartbeat) {
	if !m.standbys.InUse() {
		return
	}
	m.source.collectProgress()
	now := m.cfg.Now()
	// Without a lease, a successor may be taking writes that this log lacks.
	leader := m.leader.Load()
	if leader == nil || int64(leader.clock()) >= leader.leaseEnd.Load() {
		return
	}
	h.TimeMs = now.UnixMilli()
	h.Progress = m.standbys.Progress(now)
}

// updateStandby looks up whether the follower is a standby, which changes during a switch of regions.
func (f *sender) updateStandby(m *Member) {
	is := standby.Is(m.placement().Group, f.follower.nodeID)
	f.follower.standby.Store(is)
	f.pin.SetYielding(is)
}

// receiveProgress handles the fields of a heartbeat that addProgress has set.
func (in *receiver) receiveProgress(h *atollpb.SourceHeartbeat) {
	if h.GetTimeMs() == 0 {
		return
	}
	m := in.f.m
	m.standbys.Merge(m.cfg.Now(), h.GetProgress())
	if in.store.Log().State().Last >= h.GetLastIndex() {
		in.logTimeMS = h.GetTimeMs()
		in.markReached()
	}
}

// markReached publishes the time that the receiver's log has reached, unless that log belongs to an unfinished full sync.
func (in *receiver) markReached() {
	m := in.f.m
	if !m.standbys.InUse() || in.logTimeMS == 0 || in.store != m.current.Load() {
		return
	}
	log := in.store.Log().State()
	m.standbys.SetMark(standby.Mark{Epoch: log.LastEpoch, Index: log.Last, TimeMS: in.logTimeMS})
	in.reachedMS.Store(in.logTimeMS)
}

// ReachedTime returns the time, on the primary's clock, up to which this replica's log has all writes. It is zero if that is unknown.
func (m *Member) ReachedTime() time.Time {
	s := m.current.Load()
	if s == nil {
		return time.Time{}
	}
	mark := m.standbys.Mark()
	log := s.Log().State()
	growing := mark.Index < log.Last && m.Status().SourceUp
	valid := mark.Epoch == log.LastEpoch && (mark.Index == log.Last || growing)
	if valid && mark.TimeMS != 0 {
		return time.UnixMilli(mark.TimeMS)
	}
	// The log has changed since the mark was stored.
	reader, err := s.Log().NewReader(log.Last)
	if err != nil {
		return time.Time{}
	}
	body, err := reader.Next()
	if err != nil {
		return time.Time{}
	}
	mark = standby.Mark{Epoch: log.LastEpoch, Index: log.Last, TimeMS: replog.BodyTimeMS(body)}
	m.standbys.SetMark(mark)
	return time.UnixMilli(mark.TimeMS)
}

// Standbys describes all standbys of the group on its primary, and only the node itself on a standby.
func (m *Member) Standbys() (list []standby.Status) {
	if !m.standbys.InUse() {
		return nil
	}
	g := m.placement().Group
	if standby.Is(g, m.cfg.NodeID) {
		return []standby.Status{m.ownStandbyStatus()}
	}
	log, primary := m.source.collectProgress()
	if !primary {
		return nil
	}
	for _, id := range g.GetReplicas() {
		if standby.Is(g, id) {
			list = append(list, m.standbys.Status(id, m.cfg.Now(), log.First, m.cfg.TimeoutScale.Scale(downAfter)))
		}
	}
	return list
}

func (m *Member) isOutsideActiveRegion() bool {
	v := m.cfg.Views.Current()
	return v != nil && region.Of(v.Cluster(), v.Node(m.cfg.NodeID).GetRegion()) != region.Active(v.Cluster())
}

func (m *Member) ownStandbyStatus() standby.Status {
	now := m.cfg.Now()
	stream := m.Status()
	silence := m.cfg.TimeoutScale.Scale(downAfter)
	status := m.standbys.Status(m.cfg.NodeID, now, 0, silence)
	status.Connected = stream.SourceUp && now.Sub(stream.Heard) < silence
	status.LogGone = false // Only the primary can tell.
	return status
}

// standbyMetrics returns the collector of the standbys that have a copy.
func standbyMetrics(member func() *Member) prometheus.Collector {
	of := metric.Of[standby.Status]
	collect := func(emit func(standby.Status, ...string)) {
		for _, s := range member().Standbys() {
			if s.HasCopy {
				emit(s, s.NodeID)
			}
		}
	}
	return metric.New([]string{"node"}, collect,
		of("atoll_replication_standby_lag_seconds", "The standby has every write that is older than this. A primary reports each standby that has a copy, and a standby reports itself.",
			func(s standby.Status) float64 { return s.Lag.Seconds() }),
		of("atoll_replication_standby_connected", "1 if the standby is following the primary.",
			func(s standby.Status) float64 { return metric.Bool(s.Connected) }),
		of("atoll_replication_standby_log_gone", "1 on a primary whose log no longer has the entries that the standby needs, so that a full sync is due.",
			func(s standby.Status) float64 { return metric.Bool(s.LogGone) }),
	)
}
