package datanode

import (
	"cmp"
	"net"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/peer/proxyproto"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// parkDelay keeps short-lived connections off the event loops. Moving one costs about as much as a loop saves on that many pipelines.
const parkDelay = 4

// sessionParts are the parts that serve clients.
type sessionParts struct {
	server       *resp.Server
	executor     *command.Executor
	certificates *tlsfiles.Certificates // For the TLS ports, or nil if there is none.
	hooks        sessionHooks
}

// buildSessions builds the command executor and the RESP server, together with the parts of forwarding.go that connect them to
// other nodes. These parts call each other, so one that is built earlier reaches a later one through the Node.
func (n *Node) buildSessions() error {
	listeners, err := n.respListeners()
	if err != nil {
		return err
	}
	proxies, err := proxyproto.NewTrust(n.cfg.TrustedProxies, net.DefaultResolver.LookupNetIP)
	if err != nil {
		return err
	}
	limits := n.serverLimits()
	registry := command.NewRegistry()

	n.buildScriptSync()
	n.sessions.executor = n.newExecutor(registry, limits)
	n.buildRelay()
	// From here on, the store's background work calls the executor. That may publish keyspace events, so the relay must exist.
	n.sessions.hooks.executor.Store(n.sessions.executor)

	n.buildForwarding()
	n.sessions.server = resp.NewServer(resp.Config{
		Machine:        n.cfg.Machine,
		Listeners:      listeners,
		Executor:       n.sessions.executor,
		Sessions:       registry,
		Views:          n.views,
		Limits:         limits,
		OpenHere:       n.cfg.OpenHere,
		TrustedProxies: proxies,
		Handoffs:       n.forwarding.handoffs,
		Log:            n.cfg.Log,
	})
	n.sessions.hooks.server.Store(n.sessions.server)
	return nil
}

func (n *Node) startSessions(start startFunc) {
	start("serve RESP", n.sessions.server.Run)
	start("publish the events of committed writes", unfailing(n.sessions.executor.RunPublishQueue))
	start("evict keys", unfailing(n.sessions.executor.RunEviction))
}

// serverLimits returns the limits of the RESP server, fitted to the limit on open files.
func (n *Node) serverLimits() resp.Limits {
	limits := n.cfg.Edge.WithDefaults()
	limits.ClientsMost = n.files.Clients
	if limits.MaxClients > limits.ClientsMost {
		n.cfg.Log.Warn("max-clients is lowered to fit the limit on open files", "max_clients", limits.ClientsMost, "asked", limits.MaxClients, "files", n.files.Files)
		limits.MaxClients = limits.ClientsMost
	}
	limits.ParkDelay = cmp.Or(limits.ParkDelay, parkDelay)
	return limits
}

func (n *Node) newExecutor(registry *command.Registry, serverLimits resp.Limits) *command.Executor {
	began := time.Now()
	env := &command.Env{
		Clock:   time.Now,
		Elapsed: func() time.Duration { return time.Since(began) },
		Data:    family.Env{Limits: n.cfg.Packed},
	}
	limits := n.cfg.Run
	limits.BulkBytes = serverLimits.Reader.BulkBytes
	limits.Threads = serverLimits.Threads
	limits.BudgetBytes = n.cfg.RunsBytes
	limits.EvictionBytes = n.cfg.EvictionBytes
	limits.TimeoutScale = n.cfg.TimeoutScale
	return command.NewExecutor(command.Config{
		Node:     n,
		Sessions: registry,
		Specs:    command.All(),
		Env:      env,
		Limits:   limits,
		View:     n.views.Current,
		Zone:     n.cfg.Zone,
		Version:  n.cfg.Version,
		Shutdown: n.cfg.Shutdown,
		Yield:    n.sessions.hooks.yield,
		Log:      n.cfg.Log,

		// Replication.
		GroupID:      n.member.GroupID,
		LeadingEpoch: n.leadingEpoch,
		VisibleAcks:  n.visibleAcks,
		ReadBarriers: n.member.ReadBarriers(),

		// Forwarding.
		OpenRoute:       n.openRoute,
		OpenWriteStream: n.openWriteStreamFunc(),
		NoteForwarding:  n.member.NoteForwarding,
		ScriptSync:      n.forwarding.scripts,
	})
}

// respListeners returns the listeners that are configured. It loads the certificates if one of them uses TLS.
func (n *Node) respListeners() (list []resp.Listener, err error) {
	for _, l := range []net.Listener{n.cfg.RESPListener, n.cfg.RESPSocket} {
		if l != nil {
			list = append(list, resp.Listener{Listener: l})
		}
	}
	if n.cfg.RESPTLSListener != nil || n.cfg.BalancerTLSListener != nil {
		n.sessions.certificates, err = tlsfiles.Open(n.cfg.RESPTLS)
		if err != nil {
			return nil, err
		}
	}
	for _, l := range []resp.Listener{
		{Listener: n.cfg.RESPTLSListener, Certificates: n.sessions.certificates},
		{Listener: n.cfg.BalancerListener, Balanced: true},
		{Listener: n.cfg.BalancerTLSListener, Balanced: true, Certificates: n.sessions.certificates},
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
			l.Certificates = n.sessions.certificates
		}
		list = append(list, l)
	}
	return list, nil
}

// Certificates returns the certificates of the TLS ports for clients, or nil if there is no such port.
func (n *Node) Certificates() *tlsfiles.Certificates { return n.sessions.certificates }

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
	sentinelAddr, ok := c.SentinelListener.Addr().(*net.TCPAddr)
	if !ok {
		return ""
	}
	dataAddr, ok := data.Addr().(*net.TCPAddr)
	if !ok {
		return ""
	}
	host, port, err := net.SplitHostPort(c.RESPAddr)
	if err != nil || port != strconv.Itoa(dataAddr.Port) {
		return ""
	}
	if !sentinelAddr.IP.IsUnspecified() && !sentinelAddr.IP.Equal(dataAddr.IP) {
		host = sentinelAddr.IP.String()
	}
	return net.JoinHostPort(host, strconv.Itoa(sentinelAddr.Port))
}

// sessionHooks is how the store and replication call the server and the executor.
//
// The store is opened first, and its background work starts at once, while Open is still building the server and the executor on
// another goroutine. So the pointers are atomic, and nil at first. Until they are set there is no session, and the methods have
// nothing to count or to notify.
type sessionHooks struct {
	server   atomic.Pointer[resp.Server]
	executor atomic.Pointer[command.Executor]
}

// sendReplicated implements replication.Config.Replicated.
func (h *sessionHooks) sendReplicated() (awaited bool) {
	server := h.server.Load()
	return server != nil && server.SendReplicated()
}

// yield gives up the processor during long work, preferably to waiting clients.
func (h *sessionHooks) yield() {
	if server := h.server.Load(); server != nil {
		server.Yield()
	} else {
		runtime.Gosched()
	}
}

func (h *sessionHooks) countDiskUse(namespace, read, logged uint64) {
	if executor := h.executor.Load(); executor != nil {
		executor.CountDiskUse(namespace, read, logged)
	}
}

func (h *sessionHooks) countExpired(namespace uint64, keys, fields int) {
	if executor := h.executor.Load(); executor != nil {
		executor.CountExpired(namespace, keys, fields)
	}
}

func (h *sessionHooks) workMeter() work.Meter {
	if executor := h.executor.Load(); executor != nil {
		return executor.WorkMeter()
	}
	return nil
}

// notifyBackgroundDeletes does nothing if v is nil.
func (h *sessionHooks) notifyBackgroundDeletes(v *tenant.View, swept store.Swept) {
	if executor := h.executor.Load(); executor != nil && v != nil {
		executor.NotifyBackgroundDeletes(v, swept)
	}
}

func (h *sessionHooks) writesPaused(namespace uint64) bool {
	executor := h.executor.Load()
	return executor != nil && executor.WritesPaused(namespace)
}

func (h *sessionHooks) storeListeners() (of func(namespace uint64) store.Listener, done func()) {
	if executor := h.executor.Load(); executor != nil {
		return executor.StoreListeners()
	}
	return nil, nil
}
