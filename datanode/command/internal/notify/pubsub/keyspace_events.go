package pubsub

import (
	"bytes"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/keyevent"
)

// Write describes the write that keyspace events announce.
type Write struct {
	Namespace uint64
	Classes   keyevent.Classes // The namespace's notify-keyspace-events setting.
	Index     uint64           // The write's log entry.
	Commit    CommitPoint
	// Progress, unless it is nil, is called before each event and each other message.
	Progress func()
}

func (w *Write) reportProgress() {
	if w.Progress != nil {
		w.Progress()
	}
}

// Pending is a message that a transaction or script has published, and that waits for the end of its batch.
type Pending struct {
	*Message
	After int // The number of the batch's keyspace events that precede the message.
}

// PublishBatch publishes a batch's keyspace events and messages in the order in which they occurred. events may be nil.
// The caller holds the batch's locks.
func (b *Broker) PublishBatch(w *Write, events *datatype.Events, messages []Pending) {
	for i := 0; events != nil && i < events.Len(); i++ {
		for ; len(messages) > 0 && messages[0].After <= i; messages = messages[1:] {
			w.reportProgress()
			b.publishAfterCommit(w.Commit, messages[0].Message)
		}
		db, key, name := events.At(i)
		w.reportProgress()
		b.publishEvent(w, db, key, name)
	}
	for _, m := range messages {
		w.reportProgress()
		b.publishAfterCommit(w.Commit, m.Message)
	}
}

// PublishBackgroundDeletes publishes the events of keys and hash fields that the store has expired or evicted. The
// caller holds the keys' locks.
func (b *Broker) PublishBackgroundDeletes(classes keyevent.Classes, level store.Durability, swept *store.Swept) {
	w := &Write{Namespace: swept.Namespace, Classes: classes, Index: swept.Index, Commit: CommitPoint{swept.Store, swept.Index, level}}
	publish := func(k *store.SweptKey, event string) {
		if classes.Includes(event) {
			b.publishEvent(w, swept.Database, bytes.Clone(k.Key), event)
		}
	}
	for i := range swept.Keys {
		k := &swept.Keys[i]
		switch {
		case k.Evicted:
			publish(k, "evicted")
		case !k.Fields:
			publish(k, datatype.EventExpired)
		default:
			if publish(k, datatype.EventFieldsExpired); k.Gone {
				publish(k, "del")
			}
		}
	}
}

// publishEvent publishes an event on the keyspace channel, the keyevent channel or both, as selected by w.Classes.
func (b *Broker) publishEvent(w *Write, db int, key []byte, name string) {
	// Clients can't subscribe to a longer channel name.
	if w.Classes&keyevent.Keyspace != 0 && len(key) <= ChannelBytesMax-channelPrefixMax {
		b.publishAfterCommit(w.Commit, &Message{Namespace: w.Namespace, Channel: append(eventChannel("keyspace", db, len(key)), key...), Payload: []byte(name), Index: w.Index, Event: true})
	}
	if w.Classes&keyevent.Keyevent != 0 {
		b.publishAfterCommit(w.Commit, &Message{Namespace: w.Namespace, Channel: append(eventChannel("keyevent", db, len(name)), name...), Payload: key, Index: w.Index, Event: true})
	}
}

// channelPrefixMax is the maximum length of a notification channel's name without the key or event name.
const channelPrefixMax = len("__keyspace@15__:")

// eventChannel returns the prefix of a notification channel, such as "__keyspace@0__:". more is the number of bytes
// that the caller will append.
func eventChannel(kind string, db, more int) []byte {
	return appendEventPrefix(make([]byte, 0, channelPrefixMax+more), kind, db)
}

func appendEventPrefix(b []byte, kind string, db int) []byte {
	b = append(append(b, "__"...), kind...)
	return append(strconv.AppendInt(append(b, '@'), int64(db), 10), "__:"...)
}
