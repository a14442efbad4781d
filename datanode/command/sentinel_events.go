package command

import (
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/tenant"
)

// Clients listen to a Sentinel's channel +switch-master, and skip what isn't about the name that they have for the primary. Every name is right here, so
// the message comes once for each that somebody has used: in the namespace, or, of those without a token, on the same host. The connection that listens
// need not be the one that has asked: go-redis has two.

const (
	// calledMax is how many names are kept for a namespace or a host, the last ones, and calledBytesMax how long one may be.
	calledMax      = 8
	calledBytesMax = 128
	// hostsMax is how many hosts have names of their own.
	hostsMax = 4096
	// anonymousSubscriptionsMax is how many subscriptions a session without a token may have.
	anonymousSubscriptionsMax = 64
)

// requestedNames are names by which somebody has asked for the primary, the last one first.
type requestedNames struct {
	mu   sync.Mutex
	list []string
}

func (n *requestedNames) note(name []byte) {
	if len(name) > calledBytesMax || checkClientName("", name) != "" { // it would make more than a word of the message
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.list) > 0 && n.list[0] == string(name) {
		return
	}
	list := slices.DeleteFunc(n.list, func(s string) bool { return s == string(name) })
	n.list = slices.Insert(list, 0, string(name))
	n.list = n.list[:min(len(n.list), calledMax)]
}

// with returns the names and those that are listed anyway.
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

// anonymousHosts are sessions without a token that listen for changes of the primary.
type anonymousHosts struct {
	mu    sync.Mutex
	hosts map[string]*anonymousHost
}

// anonymousHost is a host from which they come.
type anonymousHost struct {
	hub         hub
	masterNames requestedNames
}

// anonymousHostOf returns the session's host. Where there are too many, those from which nobody listens are forgotten, or, if there is none, the session
// has one to itself, which nobody tells anything: its client finds the primary when it connects anew.
func (e *Executor) anonymousHostOf(s *Session) *anonymousHost {
	host, _ := splitAddress(s.Peer.Remote)
	k := &e.sentinel.anonymous
	k.mu.Lock()
	defer k.mu.Unlock()
	if found := k.hosts[host]; found != nil {
		return found
	}
	made := new(anonymousHost)
	made.hub.account.node = &e.sessions.pushed
	if len(k.hosts) >= hostsMax {
		for name, h := range k.hosts {
			if h.hub.live.Load() == 0 && h.hub.account.queues.Load() == 0 {
				delete(k.hosts, name)
			}
		}
	}
	if k.hosts == nil {
		k.hosts = make(map[string]*anonymousHost)
	}
	if len(k.hosts) < hostsMax {
		k.hosts[host] = made
	}
	return made
}

// hub is where the session's subscriptions are.
func (c *Ctx) hub() *hub {
	switch s := c.Session; {
	case s.pubsub.subs != nil:
		return s.pubsub.subs.hub
	case s.ns.state != nil:
		return &s.ns.state.hub
	}
	return &c.ex.anonymousHostOf(c.Session).hub
}

// noteMasterName notes the name that a client has for the primary.
func (c *Ctx) noteMasterName(name []byte) {
	c.Session.askedSentinel.Store(true)
	if st := c.Session.ns.state; st != nil {
		st.masterNames.note(name)
		return
	}
	c.ex.anonymousHostOf(c.Session).masterNames.note(name)
}

// announcerState is what TellPlaces remembers between two calls.
type announcerState struct {
	mu        sync.Mutex // guards told and revision, and orders the events
	announced topology
	revision  uint64 // of the view that told comes from
	role      roleState
}

// topology is where clients reach the nodes of a group.
type topology struct {
	primary  string
	replicas []string
	down     []string // of the replicas
}

// observeGroup returns the current state of the group's nodes, and publishes the events for whatever has changed. Replies
// use it too: a client that is told that a replica is up then gets +sdown, however soon the replica fails.
func (e *Executor) observeGroup(v *tenant.View) *instances {
	e.sentinel.announcer.mu.Lock()
	defer e.sentinel.announcer.mu.Unlock()
	group := v.GroupOf(0)
	g := e.instancesIn(v, group)
	if v.Revision() < e.sentinel.announcer.revision { // another caller has already published a newer view
		return g
	}
	e.sentinel.announcer.revision = v.Revision()
	now := topology{primary: v.Node(group.GetPrimary()).GetRespAddr()}
	for _, i := range g.replicas {
		now.replicas = append(now.replicas, i.address())
		if i.down() {
			now.down = append(now.down, i.address())
		}
	}
	e.publishChanges(v, now)
	return g
}

// sentinelEvent is a message of a Sentinel.
type sentinelEvent struct{ channel, text string }

// since returns what a Sentinel would say of a change, to clients that have the name for the primary.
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

// eventAddress is an address as events have it.
func eventAddress(address string) string {
	host, port := splitAddress(address)
	return host + " " + port
}

// TellPlaces tells clients what has changed about the primary and the replicas: by messages to those that listen, and by closing the connections of
// those that should go elsewhere. One goroutine calls it, with each newer view and about once a second.
func (e *Executor) TellPlaces(v *tenant.View) {
	if v != nil {
		e.observeGroup(v)
		e.disconnectClients()
	}
}

func (e *Executor) publishChanges(v *tenant.View, now topology) {
	old := e.sentinel.announcer.announced
	if now.primary == "" {
		return
	}
	e.sentinel.announcer.announced = now
	if old.primary == "" || old.primary == now.primary && slices.Equal(old.replicas, now.replicas) && slices.Equal(old.down, now.down) {
		return
	}
	e.stats.namespaces.Range(func(_, found any) bool {
		st := found.(*namespaceState)
		if st.hub.live.Load() > 0 {
			e.announceTopology(&st.hub, st.masterNames.with(e.masterNames(v, st.id)...), &old, &now)
		}
		return true
	})
	e.sentinel.anonymous.mu.Lock()
	defer e.sentinel.anonymous.mu.Unlock()
	for _, h := range e.sentinel.anonymous.hosts {
		if h.hub.live.Load() > 0 {
			e.announceTopology(&h.hub, h.masterNames.with(e.limits.SentinelNames...), &old, &now)
		}
	}
}

func (e *Executor) announceTopology(h *hub, names []string, old, now *topology) {
	for _, name := range names {
		for _, ev := range now.since(old, name) {
			receivers, _ := h.send(&Message{Channel: []byte(ev.channel), Payload: []byte(ev.text)}, e.disconnectSlow)
			e.stats.delivered.Add(uint64(receivers))
		}
	}
}
