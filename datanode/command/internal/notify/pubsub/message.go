package pubsub

import (
	"bytes"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/tidwall/redcon"
)

// Message is a pub/sub message in a namespace.
type Message struct {
	Namespace uint64
	Channel   []byte
	Payload   []byte
	Shard     bool // The message was published with SPUBLISH.
	// Index is the log entry of the write that the message announces, or 0 for none. A subscriber that receives the
	// message should be able to read that write.
	Index       uint64
	Relayed     bool // The message was published on another node.
	FromPrimary bool // The node on which it was published is the primary.
	// If Revision is not 0, the message is only for node To, which is the primary of the namespace's slot 0 in the view of that revision.
	To       string
	Revision uint64
	Event    bool // The message is a keyspace event of this node. Clients may publish on the same channels.
}

// messageOverhead is the estimated memory of a stored Message without its contents, in bytes.
const messageOverhead = 128

// Size returns the memory that a copy of the message takes, in bytes.
func (m *Message) Size() int { return len(m.Channel) + len(m.Payload) + messageOverhead }

// Clone returns a deep copy of the message.
func (m *Message) Clone() *Message {
	own := *m
	own.Channel, own.Payload = bytes.Clone(m.Channel), bytes.Clone(m.Payload)
	return &own
}

// kind returns the kind of the subscriptions to the message's own channel.
func (m *Message) kind() Kind {
	if m.Shard {
		return Shard
	}
	return Channel
}

// encode returns the message as a subscriber of the given kind receives it: a push in RESP3, and an array in RESP2.
// pattern is used only for the kind Pattern.
func (m *Message) encode(kind Kind, pattern string, resp3 bool) []byte {
	typ, parts := byte('*'), int64(3)
	if resp3 {
		typ = '>'
	}
	size := 16 + 4*push.BulkOverhead + len(m.Channel) + len(m.Payload)
	if kind == Pattern {
		parts, size = 4, size+len(pattern)
	}
	b := append(strconv.AppendInt(append(make([]byte, 0, size), typ), parts, 10), '\r', '\n')
	b = redcon.AppendBulkString(b, kind.protocolWord("message"))
	if kind == Pattern {
		b = redcon.AppendBulkString(b, pattern)
	}
	return redcon.AppendBulk(redcon.AppendBulk(b, m.Channel), m.Payload)
}
