package datanode

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/viewtrust"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

var errDataPredatesRecovery = errors.New("the metadata was recovered or a region was promoted, and this node is waiting for its group's data")

// startupViewWait is how long a starting node waits for its view to reach the revision at which it joined.
const startupViewWait = 5 * time.Second

// buildGate sets up the check of the node's view against the metadata of other nodes. Calls between nodes pass the gate in both
// directions. It tells the monitor what metadata the other node has, and the monitor decides whether the view may still be served.
func (n *Node) buildGate() {
	n.trust = &viewtrust.Monitor{
		NodeID:      n.cfg.NodeID,
		ClusterAddr: n.cfg.ClusterAddr,
		Joined:      n.joined,
		View:        func() *tenant.View { return n.views.Current() }, // n.views is set later.
		Log:         n.cfg.Log,
	}
	n.gate = &gate.Gate{Own: n.trust.Claim, Observe: n.trust.Observe}
}

// openView opens the view that is stored on disk.
func (n *Node) openView() (err error) {
	n.views, err = tenant.OpenViewsOn(n.cfg.Machine, machinefs.New(n.cfg.Machine), n.cfg.Dir)
	if err != nil {
		return err
	}
	n.views.ReserveDiskSpace()
	return nil
}

func (n *Node) registerView(s grpc.ServiceRegistrar) {
	atollpb.RegisterDataHistoryServer(s, lineageServer{n: n})
}

func (n *Node) startViewWatch(start startFunc) {
	start("watch", n.watchMetadata)
}

// watchMetadata installs the changes of the metadata in the view, until ctx ends.
func (n *Node) watchMetadata(ctx context.Context) error {
	watcher := &tenant.Watcher{
		Views:       n.views,
		NodeID:      n.cfg.NodeID,
		Incarnation: n.identity.Incarnation(),
		ClusterID:   n.identity.ClusterID(),
		Seeds:       n.seeds(),
		Region:      n.cfg.Region,
		Newer:       n.trust.Newer,
		Dial:        n.conns.Dial,
		Log:         n.cfg.Log,
	}
	return watcher.Run(ctx)
}

// awaitView waits up to startupViewWait for the view to reach a revision, so that the node doesn't take its role from
// an outdated stored view. Without a stored view it returns at once.
func (n *Node) awaitView(ctx context.Context, revision uint64) {
	if n.views.Current() == nil {
		return
	}
	wait, stop := context.WithTimeout(ctx, startupViewWait)
	defer stop()
	if _, err := n.views.Wait(wait, revision); err != nil && ctx.Err() == nil {
		n.cfg.Log.Warn("the view has not reached the revision of the join yet; continuing with the stored view", "revision", revision)
	}
}

// Changed implements command.Node. The channel is closed when the node installs its next view.
func (n *Node) Changed() <-chan struct{} { return n.views.Changed() }

// isEnabled reports whether the cluster's format version allows a feature. It is false while the node has no view.
func (n *Node) isEnabled(f feature.Feature) bool {
	v := n.views.Current()
	return v != nil && f.EnabledAt(v.FormatVersion())
}

// checkLineage returns the reason why data that needs the revision minRevision must not be served with a view, or nil. g is
// the node's group in that view.
func (n *Node) checkLineage(v *tenant.View, g *atollpb.Group, minRevision uint64) error {
	if minRevision < g.GetMinDataRevision() {
		return errDataPredatesRecovery
	}
	return n.trust.Check(v)
}

// checkCurrentLineage is checkLineage for the current view and store.
func (n *Node) checkCurrentLineage() error {
	v, s := n.views.Current(), n.member.Store()
	if v == nil || s == nil {
		return nil
	}
	return n.checkLineage(v, v.Group(n.member.GroupID()), s.Applied().MinRevision)
}

// lineageServer implements atollpb.DataHistoryServer. Its method Fence is in regions.go.
type lineageServer struct {
	atollpb.UnimplementedDataHistoryServer
	n *Node
}

// Inspect describes the node's view and its data.
func (s lineageServer) Inspect(r *atollpb.InspectRequest, stream grpc.ServerStreamingServer[atollpb.InspectResponse]) error {
	if r.GetAwaitWrite() {
		if err := s.n.rehearseFence(stream.Context()); err != nil {
			return err
		}
	}
	fenced := s.n.views.Frozen()
	data := s.n.heldData(r)
	v := s.n.views.Current()
	if err := stream.Send(&atollpb.InspectResponse{Claim: s.n.trust.ClaimOf(v), Data: data, Fenced: fenced}); err != nil {
		return err
	}
	if v == nil || !r.GetView() {
		return nil
	}
	for frame := range v.FullChange().Frames() {
		if err := stream.Send(&atollpb.InspectResponse{Frame: frame}); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) heldData(r *atollpb.InspectRequest) *atollpb.HeldData {
	s := n.member.Store()
	if s == nil {
		return nil
	}
	applied, log := s.Applied(), s.Log().State()
	data := &atollpb.HeldData{
		Member:      &atollpb.Member{Node: n.cfg.NodeID, Incarnation: n.identity.Incarnation(), Boot: n.member.BootID()},
		Written:     &atollpb.Position{HistoryId: cmp.Or(applied.History, log.History), Epoch: log.LastEpoch, Index: log.Last},
		MinRevision: applied.MinRevision,
		Leading:     s.Role() == store.Primary,
	}
	if r.GetCandidacy() {
		data.Candidacy = n.candidacy(s)
	}
	return data
}
