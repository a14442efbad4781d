package datanode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/relay"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/prometheus/client_golang/prometheus"
)

// errLoading leaves out the node's note, which may quote an error with a tenant's key. Probes need no token.
var errLoading = errors.New("loading: the node can't serve its data yet: run atoll node list to see the reason")

// livenessAgeMax is how long the metadata leader's list of nodes that are down is trusted. It covers an election.
const livenessAgeMax = 10 * time.Second

// Facts implements command.Node. It returns the node's status, for commands such as INFO.
//
// Facts must not call Store.Enter (register as a reader), which could deadlock. The caller is already a registered
// reader, a role change waits for all readers, and Enter waits for the role change.
func (n *Node) Facts() command.Facts {
	st := n.member.Status()
	f := command.Facts{
		NodeID:      n.cfg.NodeID,
		Incarnation: n.identity.Incarnation(),
		RESPAddr:    n.cfg.RESPAddr,
		ClusterAddr: n.cfg.ClusterAddr,
		State:       stateName(st.State),
		Note:        st.Note,
		SourceUp:    st.SourceUp,
		Syncing:     st.Syncing,
		ViewAge:     n.views.SinceLastContact(),
		Roster:      n.member.Roster(),
		Liveness:    n.liveness.RecentAnswer(n.cfg.TimeoutScale.Scale(livenessAgeMax)),
	}
	f.FullSyncs, f.PartialSyncs, f.PartialSyncsDenied = n.member.SyncCounts()
	if reading := n.disk.Load(); reading != nil {
		f.Disk = reading.use
	}
	if !st.Heard.IsZero() {
		f.LagSeconds = int64(time.Since(st.Heard).Seconds())
	}
	s := n.member.Store()
	if s == nil {
		return f
	}
	if why := n.member.Divergence(); why != "" {
		f.Note = why
	}
	if why := readOnly(s); why != "" {
		f.State = "read-only"
		f.Note = why
		f.Damaged = s.FirstCorruption() != nil
	}
	log := s.Log().State()
	applied := s.Applied()
	f.Written = command.Position{History: applied.History, Epoch: log.LastEpoch, Index: log.Last}
	f.SyncedIndex = log.SyncedIndex
	f.CommitIndex = log.Committed
	f.AppliedIndex = applied.Index
	v := n.views.Current()
	f.Standbys = n.member.Standbys()
	f.Followers = n.followerFacts(v, log.Last)
	return f
}

// followerFacts describes a primary's replicas, except the standbys. v may be nil.
func (n *Node) followerFacts(v *tenant.View, lastIndex uint64) (list []command.FollowerFacts) {
	for _, follower := range n.member.Followers() {
		if v != nil && standby.Is(v.Group(n.member.GroupID()), follower.NodeID) {
			continue // Clients read from the listed replicas, and pass their number to WAIT.
		}
		facts := command.FollowerFacts{
			NodeID:       follower.NodeID,
			AppliedIndex: follower.Applied,
			LagSeconds:   int64(time.Since(follower.Heard).Seconds()),
			Copying:      follower.Applied == 0 && lastIndex > 0,
		}
		if v != nil {
			facts.RESPAddr = v.Node(follower.NodeID).GetRespAddr()
		}
		list = append(list, facts)
	}
	return list
}

func stateName(s atollpb.NodeState) string {
	switch s {
	case atollpb.NodeState_NODE_STATE_SERVING:
		return "serving"
	case atollpb.NodeState_NODE_STATE_SYNCING:
		return "syncing"
	case atollpb.NodeState_NODE_STATE_READ_ONLY:
		return "read-only"
	default:
		return "loading"
	}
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

// Ready returns nil if the node should get new clients, and reports whether it is the primary. A node that is loading,
// cut off or draining is not ready.
//
// Unlike a command, it doesn't register as a reader of the store, so it never waits for a role change or a large write.
func (n *Node) Ready() (primary bool, err error) {
	if n.isLoading() {
		return false, errLoading
	}
	if err := n.checkCurrentLineage(); err != nil {
		return false, fmt.Errorf("loading: %w", err)
	}
	if limit := n.cfg.Run.ViewStaleMax; limit > 0 && n.views.SinceLastContact() > limit {
		return false, fmt.Errorf("cut off: the metadata service has been unreachable for more than view-stale-max (%s)", limit)
	}
	state := n.member.ProbeState()
	return state.Primary, state.Ready()
}

// isLoading reports whether the node lacks its store, or a view that is new enough for the data, or is blocked from serving.
func (n *Node) isLoading() bool {
	state := n.member.Status().State
	s := n.member.Store()
	v := n.views.Current()
	if s == nil || v == nil || state == atollpb.NodeState_NODE_STATE_LOADING {
		return true
	}
	if n.member.BlockedReason() != nil {
		return true
	}
	return !replication.ViewBeforeData(v.Revision(), s.Applied().MinRevision)
}

// SafeToStop returns nil if the node's group keeps a primary and min-insync members in sync without this node.
func (n *Node) SafeToStop() error { return n.member.ProbeState().SafeToStop() }

// SetStopReserved sets whether the group's other nodes count this node as stopping in their SafeToStop.
func (n *Node) SetStopReserved(reserved bool) { n.member.SetStopReserved(reserved) }

// AwaitStopAnnounced waits until the primary has confirmed what SetStopReserved has set, for a few seconds at most.
func (n *Node) AwaitStopAnnounced(ctx context.Context) error {
	return n.member.AwaitStopReservationVisible(ctx)
}

// IsAdminToken reports whether the node's view has a valid admin token with this secret.
func (n *Node) IsAdminToken(secret string) bool {
	v := n.views.Current()
	if v == nil || n.trust.Check(v) != nil {
		return false
	}
	grant, err := v.Authenticate("", []byte(secret), time.Now().UnixMilli())
	return err == nil && grant.IsAdmin()
}

// Metrics returns the node's Prometheus collectors. The argument limits how many namespaces get their own label. The
// collectors read their values at scrape time, which may be any time between Open and Close.
func (n *Node) Metrics(namespaces int) []prometheus.Collector {
	return slices.Concat(
		[]prometheus.Collector{n.stateMetrics(), n.storeMetrics(), n.stageMetrics(), n.importMetrics(), n.restoreMetrics()},
		n.diskMetrics(),
		relay.Metrics(func() *relay.Relay { return n.forwarding.relay }),
		replication.Metrics(func() *replication.Member { return n.member }),
		tenant.Metrics(func() *tenant.Views { return n.views }),
		command.Metrics(func() command.MetricsSource {
			return command.MetricsSource{Executor: n.sessions.executor, View: n.views.Current(), Store: n.member.Store()}
		}, namespaces),
	)
}

// stateMetrics exports one series per node state, which is 1 for the current state.
func (n *Node) stateMetrics() prometheus.Collector {
	return metric.New([]string{"state"}, func(emit func(bool, ...string)) {
		now := n.Facts().State
		for _, state := range []string{"loading", "syncing", "serving", "read-only"} {
			emit(state == now, state)
		}
	}, metric.Of("atoll_node_state", "1 for the node's current state, as shown by atoll node list, and 0 for the other states.", metric.Bool))
}
