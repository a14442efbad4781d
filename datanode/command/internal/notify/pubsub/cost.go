package pubsub

import (
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Estimated costs on a current processor.
const (
	messageCost  = time.Microsecond
	topicCost    = 30 * time.Nanosecond  // Visiting a pattern or a channel.
	stepCost     = 4 * time.Nanosecond   // Comparing one byte of a pattern.
	receiverCost = 250 * time.Nanosecond // Queueing a message for a subscriber, and waking its connection.
	// fewSubscriptions is the number up to which an estimate doesn't look up the channel.
	fewSubscriptions = 8
	// An estimate matches the channel against up to fewPatterns distinct patterns, if that can take no more than fewSteps.
	fewPatterns = 8
	fewSteps    = 8 << 10
)

// backtrackBytes returns the most bytes of a pattern that are compared with each byte of a name, beyond one pass over the pattern.
func backtrackBytes(pattern string) int {
	star := strings.IndexByte(pattern, '*')
	if star < 0 {
		return 0
	}
	return len(pattern) - star
}

// DeliveryCost estimates the time that Deliver takes in the worst case.
func (h *Hub) DeliveryCost(channel, payload []byte) time.Duration {
	receivers := h.SubscriptionCount()
	if receivers == 0 {
		return messageCost + work.Copy(2*len(payload))
	}
	h.mu.RLock()
	patterns := len(h.topics[Pattern])
	steps := min(h.patternBytes+h.backtrackBytes*len(channel), matchStepsMax)
	h.mu.RUnlock()
	if receivers > fewSubscriptions {
		receivers = max(h.TopicSubscriberCount(Channel, channel), h.TopicSubscriberCount(Shard, channel))
		receivers += h.patternReceivers(channel, steps)
	}
	matching := time.Duration(patterns)*topicCost + time.Duration(steps)*stepCost
	return messageCost + matching + time.Duration(receivers)*receiverCost + work.Copy(2*(1+patterns)*len(payload))
}

// patternReceivers returns the number of pattern subscriptions that match a channel, or of all if matching is costly. stepsMax is the
// most that matching can take.
func (h *Hub) patternReceivers(channel []byte, stepsMax int) (receivers int) {
	all := int(h.patternSubscriptions.Load())
	if all <= fewSubscriptions || stepsMax > fewSteps {
		return all
	}
	topics := make([]*topic, 0, fewPatterns)
	h.mu.RLock()
	if len(h.topics[Pattern]) <= fewPatterns {
		for _, t := range h.topics[Pattern] {
			topics = append(topics, t)
		}
	}
	h.mu.RUnlock()
	if len(topics) == 0 {
		return all
	}
	steps := fewSteps
	for _, t := range topics {
		match, complete := datatype.Glob([]byte(t.name), channel, &steps)
		if match || !complete {
			receivers += t.count()
		}
	}
	return receivers
}

// EventCost is DeliveryCost for the messages of a keyspace event. It is 0 in a hub without subscriptions.
func (h *Hub) EventCost(classes keyevent.Classes, db int, key []byte, name string) (cost time.Duration) {
	if h.SubscriptionCount() == 0 {
		return 0
	}
	var buffer [128]byte
	if classes&keyevent.Keyspace != 0 && len(key) <= ChannelBytesMax-channelPrefixMax {
		cost += h.DeliveryCost(append(appendEventPrefix(buffer[:0], "keyspace", db), key...), nil)
	}
	if classes&keyevent.Keyevent != 0 {
		cost += h.DeliveryCost(append(appendEventPrefix(buffer[:0], "keyevent", db), name...), key)
	}
	return cost
}

// ListingCost estimates the time to list the channels or shard channels that match a pattern, which may be nil.
func (h *Hub) ListingCost(kind Kind, pattern []byte) time.Duration {
	h.mu.RLock()
	topics, bytes := len(h.topics[kind]), h.channelBytes
	h.mu.RUnlock()
	steps := bytes * (1 + backtrackBytes(string(pattern[:min(len(pattern), ChannelBytesMax)])))
	return time.Duration(topics)*topicCost + time.Duration(steps)*stepCost
}
