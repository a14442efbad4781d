package pubsub

import (
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
)

// topic is a channel or pattern together with its subscribers.
type topic struct {
	name string
	mu   sync.Mutex // Guards subs and gone.
	subs []*subscription
	gone bool // The last subscriber has left. New subscribers must create a new topic.
}

// subscription connects one subscriber to one topic.
type subscription struct {
	subscriber *Subscriber
	topic      *topic
	at         int         // The index in topic.subs.
	eventsOnly atomic.Bool // See Conn.EventsOnly.
}

// add adds a subscription to the topic. It returns false if the topic is already marked as gone.
func (t *topic) add(s *subscription) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.gone {
		return false
	}
	s.topic, s.at = t, len(t.subs)
	t.subs = append(t.subs, s)
	return true
}

// remove removes a subscription. If that was the last one, it marks the topic as gone and returns true.
func (t *topic) remove(s *subscription) (gone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := len(t.subs) - 1
	t.subs[s.at] = t.subs[last]
	t.subs[s.at].at = s.at
	t.subs[last] = nil
	t.subs = t.subs[:last]
	t.gone = last == 0
	return t.gone
}

func (t *topic) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.subs)
}

// send queues a message for the topic's subscribers, and charges it to account. only chooses among the
// subscribers. send returns the number of subscribers and the bytes queued.
func (t *topic) send(kind Kind, m *Message, account *push.Account, only func(*subscription) bool) (receivers, bytes int) {
	var forms push.Forms
	defer forms.Release()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, sub := range t.subs {
		if !only(sub) {
			continue
		}
		receivers++
		switch to := sub.subscriber.pushes; {
		case to.DisconnectedAsSlow(): // Don't encode a copy for each of its patterns.
		case len(m.Payload) > push.HardBytesMax:
			to.DisconnectAsSlow()
		default:
			resp3 := to.RESP3()
			encoded := forms.GetOrEncode(resp3, account, func() []byte { return m.encode(kind, t.name, resp3) })
			if to.Send(encoded, push.HardBytesMax) {
				bytes += encoded.Len()
			}
		}
	}
	return receivers, bytes
}
