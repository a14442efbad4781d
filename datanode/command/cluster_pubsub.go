package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/feature"
)

// Cluster mode: channels.
//
// Cluster clients subscribe and publish at any node that they know, and most ignore a MOVED for a subscription. So every
// node serves the channels of a namespace in cluster mode, and package relay sends its messages to all groups. A
// subscriber therefore stays where it is when the namespace moves. Shard channels belong to the owner, like keys.

// usesNonShardChannels reports whether the command subscribes or publishes to channels that are not shard channels.
func (c *command) usesNonShardChannels() bool {
	return c.subscribes() || c.Kind == family.KindPublish || c.Kind == family.KindMultiPublish
}

// channelsSpanGroups reports whether all nodes relay messages to other groups.
func (b *boundNamespace) channelsSpanGroups() bool { return feature.ClusterPubSub.EnabledAt(b.format) }

// hasOwnerOnlySubscriptions reports whether the session has subscriptions that only the owner of its namespace ns can serve. In
// cluster mode, shard channels don't count, because followShards ends them when their slots leave. Any goroutine may call it.
func (s *Session) hasOwnerOnlySubscriptions(ns *tenant.Namespace) bool {
	if s.Peer.Sentinel {
		return false
	}
	if !ns.ClusterMode {
		return s.Subscribed()
	}
	return !s.clusterSubscriber.Load() && s.pubsub.Count(pubsub.Channel)+s.pubsub.Count(pubsub.Pattern) > 0
}

// closeStrandedSubscribers closes the subscribers outside the owner of a namespace that has left cluster mode, because no
// more messages will reach them. Those in the owner become ordinary subscribers. ns may be nil.
func (e *Executor) closeStrandedSubscribers(st *namespaceState, ns *tenant.Namespace) {
	if ns == nil || ns.ClusterMode || st.hub.SubscriberCount() == 0 {
		return
	}
	for _, s := range st.sessionsWhere(func(s *Session) bool { return s.clusterSubscriber.Load() && s.Subscribed() }) {
		if s.clusterSubscriber.Store(false); ns.OwnerGroupID() != e.groupID() {
			s.Close()
		}
	}
}

// subscribesInPlace reports whether a subscription that a session in cluster mode makes now stays on this node after a move.
func (s *Session) subscribesInPlace() bool {
	return !s.multi.running && s.ns.channelsSpanGroups() && !s.handoff.balanced
}
