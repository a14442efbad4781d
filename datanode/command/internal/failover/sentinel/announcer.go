// Package sentinel lets every node act as a Redis Sentinel, which clients ask for the primary before they connect. It
// writes Sentinel's replies (reply.go), publishes its events (Announcer), and decides when clients must be disconnected
// so that they ask again (Disconnector).
//
// Clients subscribe to a Sentinel's +switch-master channel, and ignore messages that don't carry their own name for the
// primary. Atoll accepts any name, so it publishes each event once for every name that clients have asked for. It
// remembers the names per namespace, or per host for clients without a token. Per connection would not be enough:
// go-redis, for example, asks on one connection and subscribes on another.
//
// A namespace's subscribers get the events of the group that owns it, so to them a move looks like a failover.
// Subscribers without a token get the events of this node's group.
package sentinel

import (
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// hostsMax is the maximum number of remembered hosts of clients without a token.
const hostsMax = 4096

// Audience is the clients that get the same events: those of one namespace, or those of one host without a token. H is
// the type of a registry of pub/sub subscriptions.
type Audience[H any] struct {
	Hub   H
	Names *Names
}

// Config connects an Announcer to its node.
type Config[H any] struct {
	MasterNames []string // The names under which the primary is always listed and announced.
	Status      func() *topology.Status
	Namespaces  iter.Seq2[uint64, Audience[H]] // Yields the audience of each namespace, by its id.
	NewHub      func() H
	Subscribed  func(H) bool // Reports whether the hub has subscribers.
	Unused      func(H) bool // Reports whether no session refers to the hub.
	// Publish sends a message to those of the hub's subscribers whose connection has TLS, or to the others.
	Publish func(hub H, tls bool, channel, text string)
}

// Announcer publishes Sentinel events for changes of primaries, replicas and namespaces' owners. Any goroutine may call
// its methods.
type Announcer[H any] struct {
	config Config[H]

	mu        sync.Mutex           // Guards the next three fields, and keeps the events in order.
	announced map[uint32]addresses // By group.
	view      *tenant.View         // The view that announced comes from.
	liveness  *atollpb.Liveness    // Likewise.

	hostsMu sync.Mutex
	hosts   map[string]Audience[H]
}

// NewAnnouncer returns an announcer that has not seen a view yet.
func NewAnnouncer[H any](c Config[H]) *Announcer[H] {
	return &Announcer[H]{config: c, hosts: make(map[string]Audience[H])}
}

// MasterNames returns the names that SENTINEL MASTERS lists for a client in ns, which may be nil. Some clients, such as
// redis-py, search that list for their configured name.
func (a *Announcer[H]) MasterNames(v *tenant.View, ns *tenant.Namespace) []string {
	names := slices.Clone(a.config.MasterNames)
	if ns != nil && ns != v.DefaultNamespace() && !slices.Contains(names, ns.Name) {
		names = append(names, ns.Name)
	}
	return names
}

// AnonymousAudience returns the audience of a client without a token at the address remote, and creates it if necessary. At
// hostsMax it first forgets the hosts whose hubs are unused. If there is still no room, it returns an audience that gets
// no events; such a client finds the primary when it reconnects.
func (a *Announcer[H]) AnonymousAudience(remote string) Audience[H] {
	host, _ := topology.SplitAddress(remote)
	a.hostsMu.Lock()
	defer a.hostsMu.Unlock()
	if found, ok := a.hosts[host]; ok {
		return found
	}
	if len(a.hosts) >= hostsMax {
		maps.DeleteFunc(a.hosts, func(_ string, h Audience[H]) bool { return a.config.Unused(h.Hub) })
	}
	made := Audience[H]{a.config.NewHub(), new(Names)}
	if len(a.hosts) < hostsMax {
		a.hosts[host] = made
	}
	return made
}

// HostCount returns the number of remembered hosts of clients without a token.
func (a *Announcer[H]) HostCount() int {
	a.hostsMu.Lock()
	defer a.hostsMu.Unlock()
	return len(a.hosts)
}

// Announce publishes the events for all changes since its last call, and returns the status that it has used. A reply
// that describes nodes must come from that status. A client that was told that a replica is up then always gets the
// +sdown event, however soon the replica fails.
func (a *Announcer[H]) Announce(v *tenant.View) *topology.Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	status, old, oldView := a.config.Status(), a.announced, a.view
	if oldView != nil && v.Revision() < oldView.Revision() { // Another caller has already published a newer view.
		return status
	}
	now, own, changed := make(map[uint32]addresses, len(old)), uint32(0), false
	othersChanged := v != oldView || !proto.Equal(status.Liveness, a.liveness)
	for group := range v.Groups() {
		id, member := group.GetId(), topology.HasMember(group, status.NodeID)
		if member {
			own = id
		}
		was := old[id]
		now[id] = was
		if !member && !othersChanged {
			continue
		}
		if p := addressesOf(v, group, status); p.primary != "" {
			now[id], changed = p, changed || !p.equal(&was)
		}
	}
	a.announced, a.view, a.liveness = now, v, status.Liveness
	mayHaveMoved := v != oldView && max(len(old), len(now)) > 1
	if oldView != nil && (changed || mayHaveMoved) {
		a.announceToNamespaces(oldView, v, old, now)
		a.announceToHosts(old[own], now[own])
	}
	return status
}

// announceToNamespaces tells each namespace's subscribers how its owner in v differs from its owner in oldView.
func (a *Announcer[H]) announceToNamespaces(oldView, v *tenant.View, old, now map[uint32]addresses) {
	for id, audience := range a.config.Namespaces {
		if !a.config.Subscribed(audience.Hub) {
			continue
		}
		before, after := oldView.Namespace(id), v.Namespace(id)
		if before == nil || after == nil {
			continue
		}
		if was, is := old[before.OwnerGroupID()], now[after.OwnerGroupID()]; is.differsFrom(&was) {
			a.publish(audience, a.MasterNames(v, after), &was, &is)
		}
	}
}

// announceToHosts tells the subscribers without a token how this node's group has changed.
func (a *Announcer[H]) announceToHosts(old, now addresses) {
	if !now.differsFrom(&old) {
		return
	}
	a.hostsMu.Lock()
	defer a.hostsMu.Unlock()
	for _, audience := range a.hosts {
		if a.config.Subscribed(audience.Hub) {
			a.publish(audience, a.config.MasterNames, &old, &now)
		}
	}
}

// publish tells an audience about a change, under the listed names and those that it has asked for. Each subscriber
// gets the addresses that suit its connection.
func (a *Announcer[H]) publish(to Audience[H], listed []string, old, now *addresses) {
	names := to.Names.union(listed)
	publish := func(old, now *addresses, tls bool) {
		for _, name := range names {
			for _, ev := range now.eventsSince(old, name) {
				a.config.Publish(to.Hub, tls, ev.channel, ev.text)
			}
		}
	}
	publish(old, now, false)
	publish(old.overTLS(), now.overTLS(), true)
}
