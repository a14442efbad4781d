package control

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/atolldb/atoll/rpc/outage"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"
)

// The metadata leader periodically assigns the scheduled backups to one data node of each group. The schedule is in the metadata, and
// finished backups are in the backup storage, so no state is lost when the leader or the assigned node changes.
const (
	backupAssignEvery   = 5 * time.Second // Must be well below the time after which a data node lets its assignment expire.
	backupAssignTimeout = 3 * time.Second
	// A backup is overdue when the newest one is older than overdueFactor times the schedule's interval.
	overdueFactor = 2
)

// BackupGroups returns the IDs of the groups that are backed up, in ascending order. It leaves out the groups, other
// than the first, that no node has joined yet, because they have no data.
func BackupGroups(state *raftfsm.State) (ids []uint32) {
	for g := range state.Groups() {
		if g.Id == placement.FirstGroup || g.HistoryId != "" {
			ids = append(ids, g.Id)
		}
	}
	return ids
}

// BackupsStopped reports whether a group needs no more backups, because it is drained and its nodes were stopped.
// reports are that group's.
func BackupsStopped(state *raftfsm.State, group uint32, reports []Report) bool {
	return state.IsGroupDrained(group) && BackupNode(state, reports) == nil
}

// ReportsByGroup splits reports by the ID of their node's group, and keeps their order. It drops the reports of nodes
// that are in no group.
func ReportsByGroup(state *raftfsm.State, reports []Report) map[uint32][]Report {
	groupOf := map[string]uint32{}
	for g := range state.Groups() {
		groupOf[g.Primary] = g.Id
		for _, id := range g.Replicas {
			groupOf[id] = g.Id
		}
	}
	byGroup := map[uint32][]Report{}
	for _, r := range reports {
		if id, ok := groupOf[r.NodeId]; ok {
			byGroup[id] = append(byGroup[id], r)
		}
	}
	return byGroup
}

// BackupNode returns the data node that should make a group's backups, given that group's reports, or nil if no node
// can. It prefers the node that makes them already, which can continue its uploads; then an in-sync replica, which has
// fewer clients; then the primary; then any other replica. It never chooses a standby replica, whose log may lag without bound.
func BackupNode(state *raftfsm.State, reports []Report) *atollpb.Node {
	rank := func(r Report) int {
		group := state.GroupOfNode(r.NodeId)
		switch {
		case !r.Live || r.State != atollpb.NodeState_NODE_STATE_SERVING && r.State != atollpb.NodeState_NODE_STATE_READ_ONLY || r.Syncing:
			return 0
		case group.GetPrimary() != r.NodeId && region.IsStandby(state.Cluster(), state.Node(r.NodeId).GetRegion()):
			return 0
		case r.Backup.GetTends():
			return 4
		case group.GetPrimary() == r.NodeId:
			return 2
		case slices.Contains(group.GetInSync(), r.NodeId) || group.GetRecord() == nil:
			return 3
		}
		return 1
	}
	best := 0
	var node *atollpb.Node
	for _, r := range reports { // Reports are sorted by node id, so the lowest id wins a tie.
		if n := rank(r); n > best {
			best, node = n, state.Node(r.NodeId)
		}
	}
	return node
}

// runBackupAssignment renews the backup assignment while this node is the leader and a backup schedule exists.
func (c *Controller) runBackupAssignment(ctx context.Context) {
	var failing outage.Teller
	loop := leadership.Loop{Node: c.loopNode(), Interval: backupAssignEvery, Periodic: true}
	loop.Run(ctx, func(term *leadership.Term) {
		for term.Next() {
			c.assignBackups(ctx, &failing)
		}
	})
}

func (c *Controller) assignBackups(ctx context.Context, failing *outage.Teller) {
	state := c.node.State()
	if state.Cluster().GetBackups() == nil {
		return
	}
	var all sync.WaitGroup // A node that doesn't answer must not delay the other groups' assignments.
	var mu sync.Mutex      // Guards failing.
	for _, reports := range ReportsByGroup(state, c.localReports(&atollpb.ReportsRequest{})) {
		node := BackupNode(state, reports)
		if node == nil {
			continue
		}
		all.Go(func() {
			err := c.renewBackupAssignment(ctx, node)
			if err == nil || ctx.Err() != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if tell, times := failing.RecordFailure(time.Now(), err.Error()); tell {
				c.log.Warn("can't assign the backups to a data node; retrying", "node", node.Id, "err", err, "times", times)
			}
		})
	}
	all.Wait()
}

func (c *Controller) renewBackupAssignment(ctx context.Context, node *atollpb.Node) error {
	ctx, cancel := context.WithTimeout(ctx, backupAssignTimeout)
	defer cancel()
	conn, err := c.node.Peers().Conn(node.ClusterAddr)
	if err != nil {
		return err
	}
	_, err = atollpb.NewReplicationClient(conn).Backups(ctx, &atollpb.BackupsRequest{
		ClusterId: c.node.ClusterID(), ToNodeId: node.Id, WireVersion: rpc.WireVersion, Op: atollpb.BackupsOp_BACKUPS_OP_TEND,
	})
	return err
}

// BackupState merges the backup state in one group's reports. It returns the id and the state of the node that makes the
// backups, with LastMs and LogMs set to the newest values that any node reported.
func BackupState(reports []Report) (of string, s *atollpb.BackupState) {
	s = &atollpb.BackupState{}
	last, log := int64(0), int64(0)
	for _, r := range reports {
		b := r.Backup
		last, log = max(last, b.GetLastMs()), max(log, b.GetLogMs())
		if b != nil && (of == "" || b.Tends) {
			of, s = r.NodeId, b
		}
	}
	s = proto.CloneOf(s)
	s.LastMs, s.LogMs = last, log
	return of, s
}

// BackupAge returns the age of the newest backup, and whether the next is overdue. If the schedule was changed after
// that backup, the age counts from the change.
func BackupAge(plan *atollpb.BackupSchedule, s *atollpb.BackupState, now time.Time) (age time.Duration, overdue bool) {
	age = now.Sub(time.UnixMilli(max(s.LastMs, plan.SetMs)))
	return age, age > overdueFactor*time.Duration(plan.EveryMs)*time.Millisecond
}

// backupReading holds the values of the backup metrics for one scrape.
type backupReading struct {
	age, log time.Duration
	overdue  bool
	damaged  int
}

// backupMetrics returns the backup metrics of each group. Only the leader reports them, and only while a schedule
// exists.
func (c *Controller) backupMetrics() map[uint32]backupReading {
	state := c.node.State()
	plan := state.Cluster().GetBackups()
	if _, ok := c.leaderTerm(); !ok || plan == nil {
		return nil
	}
	readings, reports := map[uint32]backupReading{}, ReportsByGroup(state, c.localReports(&atollpb.ReportsRequest{}))
	for _, id := range BackupGroups(state) {
		if BackupsStopped(state, id, reports[id]) {
			continue
		}
		_, s := BackupState(reports[id])
		age, overdue := BackupAge(plan, s, time.Now())
		readings[id] = backupReading{age, time.Since(time.UnixMilli(max(s.LogMs, plan.SetMs))), overdue, len(s.Damaged)}
	}
	return readings
}

// groupBackups returns the collector of each group's backup metrics.
func groupBackups(controller func() *Controller) prometheus.Collector {
	of := metric.Of[backupReading]
	return metric.New([]string{"group"}, func(emit func(backupReading, ...string)) {
		for id, r := range controller().backupMetrics() {
			emit(r, strconv.FormatUint(uint64(id), 10))
		}
	},
		of("atoll_group_backup_age_seconds", "Time since the group's newest backup was made, or since the schedule was last changed if that is later. Reported by the metadata leader while a schedule exists.", func(r backupReading) float64 { return r.age.Seconds() }),
		of("atoll_group_backup_log_age_seconds", "Time since the group's log was last archived in full, or since the schedule was last changed if that is later. Reported by the metadata leader.", func(r backupReading) float64 { return r.log.Seconds() }),
	)
}

// backups returns the collector of the cluster's backup metrics. Each has the value of the group that is worst off, so
// that one alert covers all groups.
func backups(controller func() *Controller) prometheus.Collector {
	of := metric.Of[backupReading]
	return metric.New(nil, func(emit func(backupReading, ...string)) {
		readings := controller().backupMetrics()
		var worst backupReading
		for _, r := range readings {
			worst = backupReading{max(worst.age, r.age), max(worst.log, r.log), worst.overdue || r.overdue, max(worst.damaged, r.damaged)}
		}
		if len(readings) > 0 {
			emit(worst)
		}
	},
		of("atoll_backup_age_seconds", "Time since the newest backup was made, or since the schedule was last changed if that is later; the highest value of all groups. Reported by the metadata leader while a schedule exists.", func(r backupReading) float64 { return r.age.Seconds() }),
		of("atoll_backup_overdue", "1 while any group's newest backup is older than twice the scheduled interval. Reported by the metadata leader.", func(r backupReading) float64 { return metric.Bool(r.overdue) }),
		of("atoll_backup_log_age_seconds", "Time since the group's log was last archived in full to the backup destination, or since the schedule was last changed if that is later; the highest value of all groups. Reported by the metadata leader.", func(r backupReading) float64 { return r.log.Seconds() }),
		of("atoll_backup_damaged_objects", "Damaged objects found by the last backup verification, capped at 20; the highest value of all groups. Reported by the metadata leader.", func(r backupReading) float64 { return float64(r.damaged) }),
	)
}
