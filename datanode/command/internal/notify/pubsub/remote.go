package pubsub

import (
	"maps"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Counting the subscribers of another node.
//
// A script runs where its keys are, but all subscribers of a sharded namespace are on its home primary. The script may act on a count,
// so the home can't correct the reply afterwards. A copy of the subscriptions in each group would either be stale, or make every
// SUBSCRIBE wait for all groups. So the script asks the home while it holds its locks. A client that subscribes and then reads the
// script's key is therefore either counted, or sees the script's write.
//
// One query for each channel is slow for a script with many channels, and one list of all topics is slow in a namespace with many
// subscribers. So a script asks for single channels until that has cost about as much as the list, and then gets the list.

// topicsPerQuery is the number of listed topics that cost about as much as a round trip.
const topicsPerQuery = 128

// Counter gives the results of PUBLISH and PUBSUB. See the methods of Hub.
type Counter interface {
	ReceiverCount(m *Message) int
	TopicCount(kind Kind) int
	TopicNames(kind Kind) []string
	TopicSubscriberCount(kind Kind, name []byte) int
}

// Report answers the query of a Remote. It first asks reserve for the memory of the report and its encoding, in bytes, and returns
// nil if that is refused.
func (h *Hub) Report(query *atollpb.SubscriberQuery, reserve func(bytes int) bool) *atollpb.SubscriberReport {
	topics, complete := h.allTopics(int(query.GetTopicsMax()))
	if !complete {
		_, topics[Pattern], _ = h.matchingTopics(&Message{Channel: query.GetChannel()})
		for _, kind := range [...]Kind{Channel, Shard} {
			if t := h.find(kind, query.GetChannel(), false); t != nil {
				topics[kind] = []*topic{t}
			}
		}
	}
	bytes := 0
	for _, list := range topics {
		for _, t := range list {
			bytes += 2*len(t.name) + subscriptionOverhead/2
		}
	}
	if !reserve(bytes) {
		return nil
	}
	report := &atollpb.SubscriberReport{Complete: complete, Patterns: uint32(h.TopicCount(Pattern))}
	for kind, list := range topics {
		for _, t := range list {
			report.Topics = append(report.Topics, &atollpb.SubscriberTopic{Kind: uint32(kind), Name: []byte(t.name), Subscribers: uint32(t.count())})
		}
	}
	return report
}

// allTopics returns the topics of each kind, unless there are more than limit in all.
func (h *Hub) allTopics(limit int) (topics [kinds][]*topic, ok bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if len(h.topics[Channel])+len(h.topics[Pattern])+len(h.topics[Shard]) > limit {
		return topics, false
	}
	for kind, byName := range h.topics {
		for _, t := range byName {
			topics[kind] = append(topics[kind], t)
		}
	}
	return topics, true
}

// Remote is a Counter for the Hub of another node. It remembers the answers, and so must not outlive the locks of its batch.
type Remote struct {
	ask    func(*atollpb.SubscriberQuery) *atollpb.SubscriberReport
	charge func(bytes int)

	subscribers [kinds]map[string]int
	asked       map[string]bool // The channels whose topics are in subscribers.
	complete    bool            // All topics are.
	patterns    int
}

// NewRemote returns a Remote that gets the results of Hub.Report from ask, and reports its memory to charge. Both may panic to abort
// the script.
func NewRemote(ask func(*atollpb.SubscriberQuery) *atollpb.SubscriberReport, charge func(bytes int)) *Remote {
	return &Remote{ask: ask, charge: charge, subscribers: [kinds]map[string]int{{}, {}, {}}, asked: make(map[string]bool)}
}

// loadChannel gets the topics that a channel matches, unless they are known.
func (r *Remote) loadChannel(channel []byte) {
	if r.complete || r.asked[string(channel)] || len(channel) > ChannelBytesMax {
		return
	}
	r.charge(len(channel) + subscriptionOverhead)
	r.asked[string(channel)] = true
	r.load(&atollpb.SubscriberQuery{Channel: channel, TopicsMax: uint32(len(r.asked) * topicsPerQuery)})
}

func (r *Remote) loadAll() {
	if !r.complete {
		r.load(&atollpb.SubscriberQuery{TopicsMax: math.MaxInt32})
	}
}

func (r *Remote) load(query *atollpb.SubscriberQuery) {
	report := r.ask(query)
	r.complete = report.GetComplete()
	r.patterns = int(report.GetPatterns())
	for _, t := range report.GetTopics() {
		if t.GetKind() < uint32(kinds) && t.GetSubscribers() > 0 {
			r.charge(len(t.GetName()) + subscriptionOverhead/2)
			r.subscribers[t.GetKind()][string(t.GetName())] = int(t.GetSubscribers())
		}
	}
}

// ReceiverCount implements Counter.
func (r *Remote) ReceiverCount(m *Message) int {
	receivers := r.TopicSubscriberCount(m.kind(), m.Channel)
	if m.Shard {
		return receivers
	}
	steps := matchStepsMax
	for pattern, subscribers := range r.subscribers[Pattern] {
		match, complete := datatype.Glob([]byte(pattern), m.Channel, &steps)
		if !complete {
			break
		}
		if match {
			receivers += subscribers
		}
	}
	return receivers
}

// TopicCount implements Counter.
func (r *Remote) TopicCount(kind Kind) int {
	if kind == Pattern {
		r.loadChannel(nil)
		return r.patterns
	}
	r.loadAll()
	return len(r.subscribers[kind])
}

// TopicNames implements Counter.
func (r *Remote) TopicNames(kind Kind) []string {
	r.loadAll()
	return slices.Collect(maps.Keys(r.subscribers[kind]))
}

// TopicSubscriberCount implements Counter, for channels and shard channels.
func (r *Remote) TopicSubscriberCount(kind Kind, name []byte) int {
	r.loadChannel(name)
	return r.subscribers[kind][string(name)]
}
