package pubsub

import "github.com/atolldb/atoll/datanode/command/family"

// These are the limits on subscriptions. The names of subscriptions also count towards client-memory.
const (
	// ChannelBytesMax is the maximum length of a channel's name or a pattern.
	ChannelBytesMax = 4096
	// matchStepsMax limits the work of matching one message against all PSUBSCRIBE patterns to about 20 ms, during
	// which the namespace's subscriptions are locked. The unit is pattern bytes compared. A pathological pattern costs
	// its length times the channel's length. 10,000 ordinary patterns use a tenth of the limit.
	matchStepsMax = 4 << 20
	// yieldSteps is the work of matching between two yields. It exceeds the budget of a request on an event loop.
	yieldSteps = 64 << 10
	// patternBytesMax is the maximum total length of a namespace's distinct patterns on one node.
	patternBytesMax = 1 << 20
	// subscriptionsMax is how many subscriptions a session may have.
	subscriptionsMax = 65_536
	// anonymousSubscriptionsMax is how many subscriptions a session without a token may have.
	anonymousSubscriptionsMax = 64
	// namespaceSubscriptionsMax is how many subscriptions all sessions of a namespace may have on one node.
	namespaceSubscriptionsMax = 1 << 20
	// subscriptionOverhead is the estimated memory of a subscription without its name, in bytes.
	subscriptionOverhead = 256
)

// ErrChannelLong is the reply to a name that is longer than ChannelBytesMax.
const ErrChannelLong = family.Error("LIMIT channel: a channel name or a pattern may be at most 4096 bytes long")

const (
	errConnSubscriptions      = family.Error("LIMIT subscriptions: a connection may have at most 65536 subscriptions, none was added")
	errAnonymousSubscriptions = family.Error("LIMIT subscriptions: a connection without a token may have at most 64 subscriptions, none was added")
	errNamespaceSubscriptions = family.Error("LIMIT subscriptions: a namespace may have at most 1048576 subscriptions on a node, none was added")
	errManyPatterns           = family.Error("LIMIT patterns: a namespace's subscribed patterns may total at most 1048576 bytes on a node, no subscription was added")
)

// CheckLimitsAndReserve returns an error reply if subscribing to names in h would exceed a limit. Otherwise it counts the new
// subscriptions in h and returns "", and the caller must then call Subscribe for each of them. anonymous is true for a
// connection without a token. reserve is asked for the memory of the subscriptions, in bytes, and returns an error
// reply or "".
func (s *Subscriber) CheckLimitsAndReserve(h *Hub, kind Kind, names [][]byte, anonymous bool, reserve func(bytes int) family.Error) family.Error {
	bytes := 0
	for _, name := range names {
		if bytes += len(name); len(name) > ChannelBytesMax {
			return ErrChannelLong
		}
	}
	limit, tooMany := subscriptionsMax, errConnSubscriptions
	if anonymous {
		limit, tooMany = anonymousSubscriptionsMax, errAnonymousSubscriptions
	}
	if have := s.Count(Channel) + s.Count(Pattern) + s.Count(Shard); have+len(names) > limit && have+s.countNew(kind, names) > limit {
		return tooMany
	}
	if refusal := reserve(bytes + min(len(names), limit)*subscriptionOverhead); refusal != "" {
		return refusal
	}
	if kind == Pattern {
		h.mu.RLock()
		bytes += h.patternBytes
		h.mu.RUnlock()
		if bytes > patternBytesMax {
			return errManyPatterns
		}
	}
	if n := int64(len(names)); h.live.Add(n) > namespaceSubscriptionsMax {
		h.live.Add(-n)
		return errNamespaceSubscriptions
	}
	return ""
}

// countNew returns how many distinct names the subscriber has not yet subscribed to. It stops counting above
// subscriptionsMax.
func (s *Subscriber) countNew(kind Kind, names [][]byte) int {
	found := make(map[string]struct{})
	for _, name := range names {
		if len(found) > subscriptionsMax {
			break
		}
		if s.subs == nil || s.subs.by[kind][string(name)] == nil {
			found[string(name)] = struct{}{}
		}
	}
	return len(found)
}

// messagesMax bounds one MPUBLISH, which matches each message against all patterns, and can't be interrupted.
const messagesMax = 10_000

// CheckPublish returns the error for a command that sends that many messages to a channel, or "" if it is within the limits.
func CheckPublish(channel []byte, messages int) family.Error {
	switch {
	case len(channel) > ChannelBytesMax:
		return ErrChannelLong
	case messages > messagesMax:
		return "ERR MPUBLISH takes at most 10000 messages; none was sent"
	}
	return ""
}
