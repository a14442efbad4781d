package datanode

import (
	"context"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/forward"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/datanode/internal/scripting/scriptsync"
	"github.com/atolldb/atoll/datanode/relay"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
)

// forwardingParts carry the work of sessions to and from other nodes. buildSessions builds them.
type forwardingParts struct {
	client   *forward.Client    // Sends commands to the primary.
	server   *forward.Server    // Executes the commands that other nodes have sent.
	handoffs *handoff.Service   // Carries handed-off connections, and the streams of routed commands and forwarded writes.
	relay    *relay.Relay       // Carries pub/sub messages.
	scripts  *scriptsync.Syncer // Copies cached scripts when a namespace changes its node.
}

func (n *Node) buildScriptSync() {
	n.forwarding.scripts = scriptsync.New(scriptsync.Config{
		NodeID:       n.cfg.NodeID,
		GroupID:      n.member.GroupID,
		Views:        n.views,
		Conn:         n.conns.Get,
		TimeoutScale: n.cfg.TimeoutScale,
		Log:          n.cfg.Log,
	})
}

// buildRelay needs the executor.
func (n *Node) buildRelay() {
	executor := n.sessions.executor
	n.forwarding.relay = relay.New(relay.Config{
		NodeID:      n.cfg.NodeID,
		JoinedGroup: n.groupID,
		ClusterID:   n.identity.ClusterID,
		Views:       n.views,
		Conn:        n.conns.Get,
		Deliver:     func(m *relay.Message) { executor.PublishLocally((*command.Message)(m)) },
		Shows:       n.hasApplied,
		WaitApplied: n.WaitApplied,
		Log:         n.cfg.Log,
	})
}

// buildForwarding builds the handoff service, and both ends of forwarded commands. It needs the executor.
func (n *Node) buildForwarding() {
	n.forwarding.handoffs = handoff.New(handoff.Config{
		NodeID:       n.cfg.NodeID,
		Views:        n.views,
		Gate:         n.gate,
		Identity:     n.cfg.Identity,
		Enrolled:     n.CheckEnrolled,
		HoldTimeout:  n.sessions.executor.HoldTimeout(),
		TimeoutScale: n.cfg.TimeoutScale,
		Log:          n.cfg.Log,
	})
	config := forward.Config{
		NodeID:       n.cfg.NodeID,
		GroupID:      n.groupID,
		ClusterID:    n.identity.ClusterID,
		Views:        n.views,
		Conn:         n.conns.Get,
		Dial:         n.conns.Dial,
		OpenStream:   n.forwarding.handoffs.OpenWriteStream,
		Silent:       n.member.PrimarySilent,
		TimeoutScale: n.cfg.TimeoutScale,
	}
	n.forwarding.client = forward.NewClient(config)
	n.forwarding.server = forward.NewServer(config, n.sessions.executor)
}

func (n *Node) registerForwarding(s grpc.ServiceRegistrar) {
	atollpb.RegisterScriptsServer(s, scriptsync.Server{Syncer: n.forwarding.scripts})
}

// startForwarding leaves out the handoff service's Run, which the RESP server calls.
func (n *Node) startForwarding(start startFunc) {
	start("relay", n.forwarding.relay.Run)
	start("copy cached scripts", unfailing(n.forwarding.scripts.Run))
	start("cancel calls to former primaries", unfailing(n.forwarding.client.Run))
	start("present renewed certificates", unfailing(n.forwarding.handoffs.PresentRenewals))
}

// openRoute implements command.Config.OpenRoute.
func (n *Node) openRoute(ctx context.Context, v *tenant.View, node string, session *atollpb.HandoffSession) (*multiplex.Stream, error) {
	return n.forwarding.handoffs.OpenRoute(ctx, v, node, session)
}

// openWriteStreamFunc returns command.Config.OpenWriteStream. The other nodes are taken to have a listener for handoffs if this
// one has.
func (n *Node) openWriteStreamFunc() command.OpenWriteStream {
	if n.cfg.HandoffListener == nil {
		return nil
	}
	return func(ctx context.Context, from command.ForwardOrigin) (*writestream.Stream, error) {
		return n.forwarding.client.OpenWriteStream(ctx, from)
	}
}

// Forward implements command.Node. It sends a session's write commands to the primary for execution.
func (n *Node) Forward(ctx context.Context, session command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
	return n.forwarding.client.Forward(ctx, session, calls, reply)
}

// Visit implements command.Node. It returns a session on the primary, to which this replica forwards a client's
// commands.
func (n *Node) Visit(from command.ForwardOrigin) command.PrimarySession {
	return n.forwarding.client.NewSession(from)
}

// Publish implements command.Node. It relays a pub/sub message to the other nodes of the group.
func (n *Node) Publish(m *command.Message) { n.forwarding.relay.Publish((*relay.Message)(m)) }

func (s *replicationServer) Forward(stream atollpb.Replication_ForwardServer) error {
	end := s.n.member.BeginForwarding()
	defer end()
	return s.n.forwarding.server.Forward(stream)
}

func (s *replicationServer) Session(stream atollpb.Replication_SessionServer) error {
	end := s.n.member.BeginForwarding()
	defer end()
	return s.n.forwarding.server.ServeSession(stream)
}

func (s *replicationServer) Publish(stream grpc.ClientStreamingServer[atollpb.PublishRequest, atollpb.PublishResponse]) error {
	return s.n.forwarding.relay.Receive(stream)
}
