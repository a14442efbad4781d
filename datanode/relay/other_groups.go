package relay

import (
	"bytes"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Messages for other groups.
//
// In Redis Cluster every node takes SUBSCRIBE and PUBLISH, and each message is broadcast to all nodes. Clients rely on
// that: they subscribe at any node that they know, and don't follow a MOVED. So the messages of a namespace in cluster
// mode go to the nodes of all groups. There are two exceptions:
//
//   - Shard messages stay in the owner, as they stay in their shard in Redis.
//   - Keyspace events don't leave their shard in Redis, so clients subscribe on every primary. With several shards they
//     therefore stay in their group. With one shard, or with the setting broadcast-events, they go to the groups that own
//     or have owned a shard, where a client may have subscribed because it was told that they have the keys.
//
// Without cluster mode, all subscribers of a sharded namespace are on one node, which the message names.

// relaysOutside reports whether all nodes take messages from other groups. v may be nil.
func relaysOutside(v *tenant.View) bool {
	return v != nil && feature.ClusterPubSub.EnabledAt(v.FormatVersion())
}

// inClusterMode returns a namespace if it is in cluster mode, and otherwise nil.
func inClusterMode(v *tenant.View, id uint64) *tenant.Namespace {
	if ns := v.Namespace(id); ns != nil && ns.ClusterMode {
		return ns
	}
	return nil
}

// publishToOtherGroups queues a copy of m for the nodes of other groups that may have subscribers.
func (r *Relay) publishToOtherGroups(m *Message) {
	peers := r.outsiders.Load()
	if peers == nil || m.Shard {
		return
	}
	view := r.cfg.Views.Current()
	ns := inClusterMode(view, m.Namespace)
	if ns == nil || m.Event && eventsStayInGroup(view, ns) {
		return
	}
	var sent published
	for _, p := range *peers {
		if m.Event && !hasOwned(p.group, ns) {
			continue
		}
		if sent.m == nil { // It has no log index, and names no primary, because both only have a meaning within a group.
			sent = published{at: time.Now(), size: m.size(), m: &atollpb.PublishedMessage{
				NamespaceId: m.Namespace, Channel: bytes.Clone(m.Channel), Payload: bytes.Clone(m.Payload),
			}}
		}
		if !p.add(sent) {
			r.countDropped(p.id, 1, nil)
		}
	}
}

// eventsStayInGroup reports whether the keyspace events of a namespace in cluster mode are only for the group that has their key.
func eventsStayInGroup(v *tenant.View, ns *tenant.Namespace) bool {
	return ns.Sharded() && feature.LocalEvents.EnabledAt(v.FormatVersion()) && !ns.OtherSettings().GetBroadcastEvents()
}

// hasOwned reports whether a group owns one of the namespace's shards, or is a past owner that the placements remember.
func hasOwned(group uint32, ns *tenant.Namespace) bool {
	return slices.ContainsFunc(ns.AllShards(), func(s placement.Shard) bool {
		return group == s.Owner() && s.Placement.GetState() != placement.Unused ||
			slices.ContainsFunc(s.Placement.GetPast(), func(p *atollpb.PastOwner) bool { return p.GetGroup() == group })
	})
}

// publishToHome queues a copy of m for the one node that it names.
func (r *Relay) publishToHome(m *Message) {
	sent := published{at: time.Now(), size: m.size(), m: &atollpb.PublishedMessage{
		NamespaceId: m.Namespace, Channel: bytes.Clone(m.Channel), Payload: bytes.Clone(m.Payload), Shard: m.Shard, Revision: m.Revision,
	}}
	for _, peers := range [...]*[]*peer{r.outsiders.Load(), r.peers.Load()} {
		if peers == nil {
			continue
		}
		if i := slices.IndexFunc(*peers, func(p *peer) bool { return p.id == m.To }); i >= 0 && (*peers)[i].add(sent) {
			return
		}
	}
	r.countDropped(m.To, 1, nil)
}

// knowsHome reports whether this node's view is new enough to decide whether m is delivered here or passed on. The home primary
// doesn't wait for unrelated changes, which it may not get while the metadata service is down.
func (r *Relay) knowsHome(m *Message) bool {
	v := r.cfg.Views.Current()
	if m.Revision <= v.Revision() {
		return true
	}
	ns := v.Namespace(m.Namespace)
	return ns != nil && ns.Sharded() && v.GroupOf(ns.ID).GetPrimary() == r.cfg.NodeID
}

// acceptsFromOutside reports whether a message from another group's node is delivered.
func acceptsFromOutside(v *tenant.View, m *atollpb.PublishedMessage) bool {
	return m.GetRevision() != 0 || inClusterMode(v, m.GetNamespaceId()) != nil
}
