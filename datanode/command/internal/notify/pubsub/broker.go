// Package pubsub holds the subscriptions of a node, and delivers messages to them.
//
// A node has one Broker, each namespace has a Hub, and each connection has a Subscriber. Messages are not written to
// the log, and sending them to other nodes is the caller's job.
//
// What must hold:
//
//   - A message reaches only the subscribers of its own hub.
//   - All subscribers of a hub receive its messages in the same order.
//   - Delivery never waits for a client (package push), and matching one message against patterns takes bounded time.
//   - After Unsubscribe has returned, no message is queued for that subscription.
//   - A message that announces a write is not published before the write is committed (after_commit.go).
//   - A queued message waits only for the messages of its own namespace (queue.go).
//   - A subscriber that comes from another node gets all the messages that it has missed, or is refused (retained.go).
package pubsub

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
)

// Config holds the dependencies and settings of a Broker. Its functions must not block.
type Config struct {
	Pushes *push.Node
	Clock  func() time.Time
	// RetainFor is how long a namespace's messages are retained after a move or a switchover.
	RetainFor time.Duration
	// FirstRevision returns the revision of the first view that this process has seen.
	FirstRevision func() uint64
	// Publish sends a message whose write is committed to its subscribers on all nodes.
	Publish func(*Message) int
	// NewQueuePublisher returns a function that delivers the messages of one queue in Run, whose time is part of no command. That
	// function may wait for the namespace's limit.
	NewQueuePublisher func() func(context.Context, *Message)
	// Yield gives up the processor during long work.
	Yield func()
	// Memory returns the memory budget of a namespace.
	Memory func(namespace uint64) *budget.Account
}

// Broker holds what the hubs of a node share. Any goroutine may call its methods.
type Broker struct {
	cfg    Config
	queues queues

	Published atomic.Uint64 // Messages published on this node. The publisher counts them.
	Delivered atomic.Uint64 // Copies delivered to this node's clients.
	Unmatched atomic.Uint64 // Messages that took too long to match against all patterns.
	Dropped   atomic.Uint64 // Messages dropped because their write wasn't committed or too many were waiting.
}

// Init must be called before the broker is used.
func (b *Broker) Init(cfg Config) {
	b.cfg = cfg
	b.queues.ready = make(chan struct{}, 1)
}
