package command

import (
	"maps"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// Sentinel events.
//
// Clients subscribe to a Sentinel's +switch-master channel, and ignore messages that don't carry their own name for the
// primary. Atoll accepts any name, so it publishes each event once for every name that clients have asked for. It
// remembers the names per namespace, or per host for clients without a token. Per connection would not be enough:
// go-redis, for example, asks on one connection and subscribes on another.
//
// A namespace's subscribers get the events of the group that owns it. On the Sentinel port, a move looks like a
// failover. On a data port, a move closes the subscribers' connections.

const (
	// requestedNamesMax is how many of the most recent names are remembered per namespace or host. requestedNameBytesMax is the
	// maximum length of a name.
	requestedNamesMax     = 8
	requestedNameBytesMax = 128
	// hostsMax is the maximum number of remembered hosts of clients without a token.
	hostsMax = 4096
	// anonymousSubscriptionsMax is how many subscriptions a session without a token may have.
	anonymousSubscriptionsMax = 64
)

// requestedNames lists the names under which clients have asked for the primary, most recent first.
type requestedNames struct {
	mu   sync.Mutex
	list []string
}

func (n *requestedNames) note(name []byte) {
	if len(name) > requestedNameBytesMax || checkClientName("", name) != "" { // A name must be a single word in an event.
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.list) > 0 && n.list[0] == string(name) {
		return
	}
	list := slices.DeleteFunc(n.list, func(s string) bool { return s == string(name) })
	n.list = slices.Insert(list, 0, string(name))
	n.list = n.list[:min(len(n.list), requestedNamesMax)]
}

// with returns the master names that clients have asked for together with the names in listed, sorted and without
// duplicates.
func (n *requestedNames) with(listed ...string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := slices.Concat(listed, n.list)
	slices.Sort(list)
	return slices.Compact(list)
}

// sentinelState is what a node remembers in its role as a Sentinel.
type sentinelState struct {
	announcer announcerState
	anonymous anonymousHosts
}

// anonymousHosts holds the Sentinel state of clients without a token, by the host that they connect from.
type anonymousHosts struct {
	mu    sync.Mutex
	hosts map[string]*anonymousHost
}

// anonymousHost holds the subscriptions and requested names of one host's clients without a token.
type anonymousHost struct {
	hub         hub
	masterNames requestedNames
}

// anonymousHostOf returns the state of the session's host, and creates it if necessary. At hostsMax it first forgets
// the hosts without subscribers. If there is still no room, it returns an unregistered host that gets no events; such a
// client finds the primary when it reconnects.
func (e *Executor) anonymousHostOf(s *Session) *anonymousHost {
	host, _ := splitAddress(s.Peer.Remote)
	k := &e.sentinel.anonymous
	k.mu.Lock()
	defer k.mu.Unlock()
	if found := k.hosts[host]; found != nil {
		return found
	}
	made := new(anonymousHost)
	made.hub.account.Init(&e.sessions.pushed)
	if len(k.hosts) >= hostsMax {
		maps.DeleteFunc(k.hosts, func(_ string, h *anonymousHost) bool {
			return h.hub.live.Load() == 0 && h.hub.account.Queues() == 0
		})
	}
	if k.hosts == nil {
		k.hosts = make(map[string]*anonymousHost)
	}
	if len(k.hosts) < hostsMax {
		k.hosts[host] = made
	}
	return made
}

// hub returns the registry of pub/sub subscriptions that the session uses. Each namespace has one. Clients without a
// token share one registry per host.
func (c *Ctx) hub() *hub {
	switch s := c.Session; {
	case s.pubsub.subs != nil:
		return s.pubsub.subs.hub
	case c.sharesNamespaceEvents():
		return &s.ns.state.hub
	}
	return &c.ex.anonymousHostOf(c.Session).hub
}

// sharesNamespaceEvents reports whether the session gets the Sentinel events of its namespace's owner. A local client
// without a token is in the default namespace, but is told this node's group, which may not be the owner.
func (c *Ctx) sharesNamespaceEvents() bool {
	s := c.Session
	return s.ns.state != nil && (!s.auth.grant.IsAnonymous() || c.handle == nil || tenant.GroupID(c.handle.Group()) == placement.FirstGroup)
}

// noteMasterName records the name under which a client has asked for the primary.
func (c *Ctx) noteMasterName(name []byte) {
	c.Session.askedSentinel.Store(true)
	if c.sharesNamespaceEvents() {
		c.Session.ns.state.masterNames.note(name)
		return
	}
	c.ex.anonymousHostOf(c.Session).masterNames.note(name)
}

// announcerState holds the topologies that were last announced to Sentinel clients.
type announcerState struct {
	mu        sync.Mutex          // Guards announced, view and liveness, and keeps the events in order.
	announced map[uint32]topology // By group.
	view      *tenant.View        // The view that announced comes from.
	liveness  *atollpb.Liveness   // Likewise.
	role      roleState
}

// topology holds the client addresses of a group's nodes.
type topology struct {
	primary  string
	replicas []string
	down     []string          // The replicas that are down.
	tls      map[string]string // The nodes' addresses for clients with TLS, by their other address.
}

// overTLS returns the topology as a client with TLS sees it.
func (p *topology) overTLS() *topology {
	translate := func(addresses []string) (list []string) {
		for _, address := range addresses {
			list = append(list, p.tls[address])
		}
		return list
	}
	return &topology{primary: p.tls[p.primary], replicas: translate(p.replicas), down: translate(p.down)}
}

func (p *topology) equal(other *topology) bool {
	return p.primary == other.primary && slices.Equal(p.replicas, other.replicas) && slices.Equal(p.down, other.down)
}

// differsFrom reports whether there is a change to announce, which needs a primary before and after it.
func (p *topology) differsFrom(old *topology) bool {
	return p.primary != "" && old.primary != "" && !p.equal(old)
}

func (e *Executor) topologyOf(v *tenant.View, group *atollpb.Group, f *Facts) topology {
	primary := v.Node(group.GetPrimary())
	p := topology{primary: clientAddress(primary, false)}
	p.tls = map[string]string{p.primary: clientAddress(primary, true)}
	for _, i := range e.instancesIn(v, group, f, false).replicas {
		p.tls[i.address()] = clientAddress(v.Node(i.id), true)
		p.replicas = append(p.replicas, i.address())
		if i.down() {
			p.down = append(p.down, i.address())
		}
	}
	return p
}

// announceChanges publishes Sentinel events for all changes of groups and owners since its last call. It returns the
// facts that it has used.
func (e *Executor) announceChanges(v *tenant.View) Facts {
	a := &e.sentinel.announcer
	a.mu.Lock()
	defer a.mu.Unlock()
	f, old, oldView := e.node.Facts(), a.announced, a.view
	if oldView != nil && v.Revision() < oldView.Revision() { // Another caller has already published a newer view.
		return f
	}
	now, own, changed := make(map[uint32]topology, len(old)), uint32(0), false
	othersChanged := v != oldView || !proto.Equal(f.Liveness, a.liveness)
	for group := range v.Groups() {
		id, member := group.GetId(), hasMember(group, f.NodeID)
		if member {
			own = id
		}
		was := old[id]
		now[id] = was
		if !member && !othersChanged {
			continue
		}
		if p := e.topologyOf(v, group, &f); p.primary != "" {
			now[id], changed = p, changed || !p.equal(&was)
		}
	}
	a.announced, a.view, a.liveness = now, v, f.Liveness
	mayHaveMoved := v != oldView && max(len(old), len(now)) > 1
	if oldView != nil && (changed || mayHaveMoved) {
		e.announceToNamespaces(oldView, v, old, now)
		e.announceToHosts(old[own], now[own])
	}
	return f
}

// sentinelEvent is a pub/sub message that a Redis Sentinel would publish.
type sentinelEvent struct{ channel, text string }

// since returns the Sentinel events for the change from old to p. name is the master name to put into the events.
func (p *topology) since(old *topology, name string) (list []sentinelEvent) {
	replica := func(channel, address string) {
		list = append(list, sentinelEvent{channel, "slave " + address + " " + eventAddress(address) + " @ " + name + " " + eventAddress(p.primary)})
	}
	moved := old.primary != p.primary
	if moved {
		list = append(list, sentinelEvent{"+switch-master", name + " " + eventAddress(old.primary) + " " + eventAddress(p.primary)})
	}
	for _, address := range p.replicas {
		switch down, was := slices.Contains(p.down, address), slices.Contains(old.down, address); {
		case moved || !slices.Contains(old.replicas, address):
			replica("+slave", address)
		case down && !was:
			replica("+sdown", address)
		case was && !down:
			replica("-sdown", address)
		}
	}
	for _, address := range old.replicas {
		if address != p.primary && !slices.Contains(p.replicas, address) {
			replica("+sdown", address)
		}
	}
	return list
}

// eventAddress formats an address as "host port", as Sentinel events do.
func eventAddress(address string) string {
	host, port := splitAddress(address)
	return host + " " + port
}

// AnnounceTopologyChanges announces changes of the primary and the replicas. It publishes Sentinel events, and closes the
// connections of clients that should move to another node. A single goroutine must call it, for each new view and about
// once a second.
func (e *Executor) AnnounceTopologyChanges(v *tenant.View) {
	if v != nil {
		e.announceChanges(v)
		e.disconnectClients()
	}
}

// announceToNamespaces tells each namespace's subscribers how its owner in v differs from its owner in oldView.
func (e *Executor) announceToNamespaces(oldView, v *tenant.View, old, now map[uint32]topology) {
	for st := range e.namespaceStates {
		if st.hub.live.Load() == 0 {
			continue
		}
		before, after := oldView.Namespace(st.id), v.Namespace(st.id)
		if before == nil || after == nil {
			continue
		}
		if was, is := old[before.Owner()], now[after.Owner()]; is.differsFrom(&was) {
			e.announceTopology(&st.hub, st.masterNames.with(e.masterNames(v, st.id)...), &was, &is)
		}
	}
}

// announceToHosts tells the subscribers without a token how this node's group has changed.
func (e *Executor) announceToHosts(old, now topology) {
	if !now.differsFrom(&old) {
		return
	}
	e.sentinel.anonymous.mu.Lock()
	defer e.sentinel.anonymous.mu.Unlock()
	for _, h := range e.sentinel.anonymous.hosts {
		if h.hub.live.Load() > 0 {
			e.announceTopology(&h.hub, h.masterNames.with(e.limits.SentinelNames...), &old, &now)
		}
	}
}

// announceTopology tells each subscriber of a hub about a change, with the addresses that suit its connection.
func (e *Executor) announceTopology(h *hub, names []string, old, now *topology) {
	announce := func(old, now *topology, tls bool) {
		for _, name := range names {
			for _, ev := range now.since(old, name) {
				m := &Message{Channel: []byte(ev.channel), Payload: []byte(ev.text)}
				receivers, _ := h.send(m, func(s *Session) bool { return s.Peer.TLS == tls })
				e.stats.delivered.Add(uint64(receivers))
			}
		}
	}
	announce(old, now, false)
	announce(old.overTLS(), now.overTLS(), true)
}
