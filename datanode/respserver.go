package datanode

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/forwarding/forward"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/internal/peer/proxyproto"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/datanode/internal/scripting/scriptsync"
	"github.com/atolldb/atoll/datanode/relay"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// parkDelay keeps short-lived connections off the event loops. Moving one costs about as much as a loop saves on that many pipelines.
const parkDelay = 4

// buildServer builds the command executor, the pub/sub relay and the RESP server.
func (n *Node) buildServer() error {
	listeners, err := n.respListeners()
	if err != nil {
		return err
	}
	proxies, err := proxyproto.NewTrust(n.cfg.TrustedProxies, net.DefaultResolver.LookupNetIP)
	if err != nil {
		return err
	}
	serverLimits := n.cfg.Edge.WithDefaults()
	serverLimits.ClientsMost = n.files.Clients
	if most := serverLimits.ClientsMost; serverLimits.MaxClients > most {
		n.cfg.Log.Warn("max-clients is lowered to fit the limit on open files", "max_clients", most, "asked", serverLimits.MaxClients, "files", n.files.Files)
		serverLimits.MaxClients = most
	}
	serverLimits.ParkDelay = cmp.Or(serverLimits.ParkDelay, parkDelay)
	began := time.Now()
	env := &command.Env{Clock: time.Now, Elapsed: func() time.Duration { return time.Since(began) }, Data: family.Env{Limits: n.cfg.Packed}}
	sessions := command.NewRegistry()
	limits := n.cfg.Run
	limits.BulkBytes, limits.Threads, limits.BudgetBytes = serverLimits.Reader.BulkBytes, serverLimits.Threads, n.cfg.RunsBytes
	limits.TimeoutScale, limits.EvictionBytes = n.cfg.TimeoutScale, n.cfg.EvictionBytes
	n.scripts = scriptsync.New(scriptsync.Config{
		NodeID: n.cfg.NodeID, GroupID: n.member.GroupID, Views: n.views, Conn: n.conns.Get, TimeoutScale: n.cfg.TimeoutScale, Log: n.cfg.Log,
	})
	var openWriteStream command.OpenWriteStream
	if n.cfg.HandoffListener != nil { // The other nodes are taken to have such a listener if this one has.
		openWriteStream = func(ctx context.Context, from command.ForwardOrigin) (*writestream.Stream, error) {
			return n.forwardClient.OpenWriteStream(ctx, from)
		}
	}
	ex := command.NewExecutor(command.Config{
		Node: n, GroupID: n.member.GroupID, Sessions: sessions, Specs: command.All(), Env: env, Limits: limits, Version: n.cfg.Version, Shutdown: n.cfg.Shutdown,
		Yield: n.yield, Log: n.cfg.Log, LeadingEpoch: n.leadingEpoch, VisibleAcks: n.visibleAcks, ReadBarriers: n.member.ReadBarriers(),
		OpenRoute: func(ctx context.Context, v *tenant.View, node string, session *atollpb.HandoffSession) (*multiplex.Stream, error) {
			return n.server.Handoffs.OpenRoute(ctx, v, node, session)
		}, View: n.views.Current, Zone: n.cfg.Zone, ScriptSync: n.scripts,
		OpenWriteStream: openWriteStream, NoteForwarding: n.member.NoteForwarding,
	})
	n.relay = relay.New(relay.Config{
		JoinedGroup: n.groupID, NodeID: n.cfg.NodeID, ClusterID: n.identity.ClusterID, Views: n.views, Conn: n.conns.Get,
		Deliver: func(m *relay.Message) { ex.PublishLocally((*command.Message)(m)) }, Shows: n.hasApplied, WaitApplied: n.WaitApplied, Log: n.cfg.Log,
	})
	n.executor = ex
	n.hookExecutor.Store(ex)
	handoffs := handoff.New(handoff.Config{
		Gate:   n.gate,
		NodeID: n.cfg.NodeID, Views: n.views, Identity: n.cfg.Identity, Enrolled: n.CheckEnrolled, HoldTimeout: ex.HoldTimeout(), TimeoutScale: n.cfg.TimeoutScale, Log: n.cfg.Log,
	})
	forwarding := forward.Config{
		NodeID: n.cfg.NodeID, GroupID: n.groupID, ClusterID: n.identity.ClusterID, Views: n.views,
		TimeoutScale: n.cfg.TimeoutScale, Conn: n.conns.Get, Dial: n.conns.Dial, OpenStream: handoffs.OpenWriteStream, Silent: n.member.PrimarySilent,
	}
	n.forwardClient, n.forwardServer = forward.NewClient(forwarding), forward.NewServer(forwarding, ex)
	n.server = resp.NewServer(resp.Config{
		Machine: n.cfg.Machine, Listeners: listeners, Executor: ex, Sessions: sessions, Views: n.views, Limits: serverLimits, Log: n.cfg.Log, OpenHere: n.cfg.OpenHere,
		TrustedProxies: proxies, Handoffs: handoffs,
	})
	n.hookServer.Store(n.server)
	return nil
}

// leadingEpoch implements command.Config.LeadingEpoch.
func (n *Node) leadingEpoch() uint64 {
	if s := n.member.Store(); s != nil && s.Role() != store.Replica {
		return s.Applied().Epoch
	}
	return 0
}

func (n *Node) respListeners() (list []resp.Listener, err error) {
	for _, l := range []net.Listener{n.cfg.RESPListener, n.cfg.RESPSocket} {
		if l != nil {
			list = append(list, resp.Listener{Listener: l})
		}
	}
	if n.cfg.RESPTLSListener != nil || n.cfg.BalancerTLSListener != nil {
		if n.certificates, err = tlsfiles.Open(n.cfg.RESPTLS); err != nil {
			return nil, err
		}
	}
	for _, l := range []resp.Listener{
		{Listener: n.cfg.RESPTLSListener, Certificates: n.certificates},
		{Listener: n.cfg.BalancerListener, Balanced: true},
		{Listener: n.cfg.BalancerTLSListener, Balanced: true, Certificates: n.certificates},
	} {
		if l.Listener != nil {
			list = append(list, l)
		}
	}
	if n.cfg.HandoffListener != nil {
		list = append(list, resp.Listener{Listener: n.cfg.HandoffListener, Handoffs: true})
	}
	if n.cfg.SentinelListener != nil {
		l := resp.Listener{Listener: n.cfg.SentinelListener, Sentinel: true}
		if n.cfg.RESPListener == nil {
			l.Certificates = n.certificates
		}
		list = append(list, l)
	}
	return list, nil
}

// Certificates returns the certificates of the TLS ports for clients, or nil if there is no such port.
func (n *Node) Certificates() *tlsfiles.Certificates { return n.certificates }

// sentinelAddr returns the advertised address of the Sentinel port. The host is taken from RESPAddr, unless the
// Sentinel port is bound to a different specific address.
//
// The result is empty if there is no Sentinel port. It is also empty if RESPAddr advertises another port than the node
// listens on (as behind NAT), because the external Sentinel port is then unknown.
func (c *Config) sentinelAddr() string {
	data := cmp.Or(c.RESPListener, c.RESPTLSListener)
	if c.SentinelListener == nil || data == nil {
		return ""
	}
	own, ok := c.SentinelListener.Addr().(*net.TCPAddr)
	resp, also := data.Addr().(*net.TCPAddr)
	host, port, err := net.SplitHostPort(c.RESPAddr)
	if !ok || !also || err != nil || port != strconv.Itoa(resp.Port) {
		return ""
	}
	if !own.IP.IsUnspecified() && !own.IP.Equal(resp.IP) {
		host = own.IP.String()
	}
	return net.JoinHostPort(host, strconv.Itoa(own.Port))
}
