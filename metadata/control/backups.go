package control

import (
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/atolldb/atoll/rpc/outage"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"
)

// The leader names one data node that makes the backups, again and again. What is to be done is in the view, and what was done in the storage, so
// nothing is lost when the leader or the node changes.
const (
	backupAssignEvery   = 5 * time.Second // well below the time for which a node takes itself for named
	backupAssignTimeout = 3 * time.Second
	// overdueFactor times the schedule's interval is the age of the newest backup from which on it is overdue.
	overdueFactor = 2
)

// BackupNode returns the data node that makes the backups, or that is to: the one that does, so that it goes on with what it has sent; else a replica that is
// in sync, whose clients are fewer; else the primary. Nil: there is none.
func BackupNode(state *raftfsm.State, reports []Report) *atollpb.Node {
	rank := func(r Report) int {
		group := state.GroupOf(r.NodeId)
		switch {
		case !r.Live || r.State != atollpb.NodeState_NODE_STATE_SERVING && r.State != atollpb.NodeState_NODE_STATE_READ_ONLY || r.Syncing:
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
	for _, r := range reports { // by id
		if n := rank(r); n > best {
			best, node = n, state.Node(r.NodeId)
		}
	}
	return node
}

// runBackupAssignment names the node while this one leads and there is a schedule.
func (c *Controller) runBackupAssignment(ctx context.Context) {
	tick := time.NewTicker(backupAssignEvery)
	defer tick.Stop()
	var failing outage.Teller
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		state := c.node.State()
		if _, ok := c.lead(); !ok || state.Cluster().GetBackups() == nil {
			continue
		}
		node := BackupNode(state, c.localReports(&atollpb.ReportsRequest{}))
		if node == nil {
			continue
		}
		if err := c.assignBackups(ctx, node); err != nil && ctx.Err() == nil {
			if tell, times := failing.Failed(time.Now(), err.Error()); tell {
				c.log.Warn("can't have a data node make the backups; trying on", "node", node.Id, "err", err, "times", times)
			}
		}
	}
}

func (c *Controller) assignBackups(ctx context.Context, node *atollpb.Node) error {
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

// BackupState joins what the nodes tell of the backups: that of the node that makes them, with the newest of each time.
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

// BackupAge returns the age of the newest backup, and whether the next is overdue. It counts from the schedule's last change at the earliest.
func BackupAge(plan *atollpb.BackupSchedule, s *atollpb.BackupState, now time.Time) (age time.Duration, overdue bool) {
	age = now.Sub(time.UnixMilli(max(s.LastMs, plan.SetMs)))
	return age, age > overdueFactor*time.Duration(plan.EveryMs)*time.Millisecond
}

// backupReading is what the leader knows of the backups while there is a schedule.
type backupReading struct {
	age, log time.Duration
	overdue  bool
	damaged  int
}

// backups tells how old the newest backup is. One that was never made is as old as the schedule.
func backups(controller func() *Controller) prometheus.Collector {
	of := metric.Of[backupReading]
	return metric.New(nil, func(emit func(backupReading, ...string)) {
		c := controller()
		plan := c.node.State().Cluster().GetBackups()
		if _, ok := c.lead(); !ok || plan == nil {
			return
		}
		_, s := BackupState(c.localReports(&atollpb.ReportsRequest{}))
		age, overdue := BackupAge(plan, s, time.Now())
		emit(backupReading{age, time.Since(time.UnixMilli(max(s.LogMs, plan.SetMs))), overdue, len(s.Damaged)})
	},
		of("atoll_backup_age_seconds", "Time since the newest backup was made, or since they were scheduled; told by the leader while there is a schedule.", func(r backupReading) float64 { return r.age.Seconds() }),
		of("atoll_backup_overdue", "1 while the newest backup is older than twice the schedule's interval; told by the leader.", func(r backupReading) float64 { return metric.Bool(r.overdue) }),
		of("atoll_backup_log_age_seconds", "Time since the group's log was last stored up to its end, beside the backups; told by the leader.", func(r backupReading) float64 { return r.log.Seconds() }),
		of("atoll_backup_damaged_objects", "Damaged objects that the last check of a backup has found, 20 at most; told by the leader.", func(r backupReading) float64 { return float64(r.damaged) }),
	)
}
