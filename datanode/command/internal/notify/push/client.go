// Package push queues the out-of-band messages of connections: pub/sub messages, invalidations and MONITOR lines.
//
// The simple way is for the sender to write to the receiver's socket. But a sender holds key locks, and a receiver may
// not read, or be in the middle of a reply. So each connection has a Client, to which any goroutine may send a Message,
// and the connection takes the messages from the client's Queue.
//
// What must hold:
//
//   - Sending never blocks, so that it can be done under any lock.
//   - A client receives its messages in the order in which they were sent.
//   - A message never appears inside a reply. The queue is on hold while the connection executes commands.
//   - Memory is bounded for each client and for the node. A client that exceeds a bound is disconnected, so it never
//     misses a message without noticing.
//   - A message is charged to one Account until its last reference is released, however many queues hold it.
package push

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// Conn is the connection of a Client. Any goroutine may call its methods, also under locks.
type Conn interface {
	Close()
	Closed() bool
}

// Client is a connection's side of out-of-band messages. It has no queue until it needs one. Methods that take a reply
// buffer must not run concurrently with the connection's commands. Any goroutine may call the others, unless their
// comments say otherwise.
type Client struct {
	conn    Conn
	notify  func()
	queue   atomic.Pointer[Queue]
	resp3   atomic.Bool
	tooSlow atomic.Bool // The connection was closed because too much was queued for it.
	ending  atomic.Bool // BeginClose was called.
	removed atomic.Bool // Close was called.
}

// Init sets the connection. It must be called before the client gets a queue.
func (c *Client) Init(conn Conn) { c.conn = conn }

// SetNotifyFunc sets the callback that tells the connection to check its queue. It must be called before other goroutines
// use the client, and notify must not block.
func (c *Client) SetNotifyFunc(notify func()) { c.notify = notify }

// Notify calls the callback of SetNotifyFunc, if there is one.
func (c *Client) Notify() {
	if c.notify != nil {
		c.notify()
	}
}

// SetProto sets the RESP version of the connection, which is 2 at first.
func (c *Client) SetProto(version int) { c.resp3.Store(version >= 3) }

// RESP3 reports whether the connection uses RESP3, in which a client can tell messages from replies.
func (c *Client) RESP3() bool { return c.resp3.Load() }

// Queue returns the client's queue, or nil if it has never needed one. Once created, the queue is never replaced.
func (c *Client) Queue() *Queue { return c.queue.Load() }

// OpenQueue creates the queue if necessary, and counts it in account from now on. Only the goroutine that executes the
// connection's commands may call it.
func (c *Client) OpenQueue(account *Account) {
	if q := c.Queue(); q != nil {
		q.moveToAccount(account)
		return
	}
	c.createQueue(account)
}

// OpenQueueForRedirect creates the queue on behalf of another connection, such as one that redirects invalidations to this
// one. It reports whether there is a queue now. It creates none for a RESP2 client, which could not tell messages from
// replies.
func (c *Client) OpenQueueForRedirect(account *Account) bool {
	if c.Queue() != nil {
		return true
	}
	if !c.RESP3() {
		return false
	}
	if c.createQueue(account); c.removed.Load() {
		c.Queue().Close()
	}
	c.Notify()
	return true
}

// createQueue creates the queue, unless another goroutine has just done so.
func (c *Client) createQueue(account *Account) {
	if q := newQueue(account, c.notify); !c.queue.CompareAndSwap(nil, q) {
		q.Close()
	}
}

// Account returns the account that the queue counts in. The client must have a queue.
func (c *Client) Account() *Account { return c.Queue().account.Load() }

// Send queues a message, and reports whether it did. If the queue would exceed limit bytes, the soft limit for too
// long, or its share of the node's memory, Send disconnects the client instead. The client must have a queue.
func (c *Client) Send(m *Message, limit int) bool {
	if !c.Queue().add(m, limit) {
		c.DisconnectAsSlow()
		return false
	}
	return true
}

// SendBytes is Send for an encoded message that only this client receives.
func (c *Client) SendBytes(resp []byte) {
	m := NewMessage(c.Account(), resp)
	defer m.Release()
	c.Send(m, HardBytesMax)
}

// DisconnectAsSlow closes the connection of a client that has a queue, but doesn't read its messages fast enough.
func (c *Client) DisconnectAsSlow() {
	if !c.tooSlow.Swap(true) {
		c.Account().node.disconnected.Add(1)
		c.conn.Close()
	}
}

// DisconnectedAsSlow reports whether DisconnectAsSlow was called.
func (c *Client) DisconnectedAsSlow() bool { return c.tooSlow.Load() }

// DisconnectIfSlow disconnects the client if its queue has exceeded SoftBytesMax for too long, or has more than its share of a
// full node. It reports whether it did.
func (c *Client) DisconnectIfSlow(now time.Time) bool {
	q := c.Queue()
	if q == nil {
		return false
	}
	if !q.overSoftLimitTooLong(now) && !q.discardIfOverShare() {
		return false
	}
	c.DisconnectAsSlow()
	return true
}

// Bytes returns the size of the queued messages.
func (c *Client) Bytes() int {
	if q := c.Queue(); q != nil {
		return q.Bytes()
	}
	return 0
}

// Len returns the number of queued messages.
func (c *Client) Len() int {
	if q := c.Queue(); q != nil {
		return q.count()
	}
	return 0
}

// HasUndelivered reports whether messages are queued, or were dropped because too many were.
func (c *Client) HasUndelivered() bool {
	q := c.Queue()
	return q != nil && q.hasUndelivered()
}

// DrainAndPause moves the queued messages to out, and keeps later messages in the queue until ResumeDelivery.
func (c *Client) DrainAndPause(out *family.Reply) {
	if q := c.queue.Load(); q != nil { // Every batch comes here, so DrainAndPause must stay small enough to be inlined.
		q.drainAndPause(out, math.MaxInt)
	}
}

// DrainOldestAndPause is like DrainAndPause, but moves only the n oldest messages.
func (c *Client) DrainOldestAndPause(out *family.Reply, n int) {
	if q := c.Queue(); q != nil {
		q.drainAndPause(out, n)
	}
}

// PauseDelivery keeps all messages in the queue until ResumeDelivery.
func (c *Client) PauseDelivery() {
	if q := c.Queue(); q != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.held = true
	}
}

// ResumeDelivery lets queued messages be sent again. All replies of the connection must have been sent.
func (c *Client) ResumeDelivery() {
	if q := c.Queue(); q != nil {
		q.ResumeDelivery()
	}
}

// DiscardQueued discards the queued messages.
func (c *Client) DiscardQueued() {
	if q := c.Queue(); q != nil {
		q.discardAll()
	}
}

// BeginClose records that the connection is certain to close. It reports whether this is the first call.
func (c *Client) BeginClose() bool { return !c.ending.Swap(true) }

// Closing reports whether the connection is closing, so that messages queued now may never be sent.
func (c *Client) Closing() bool { return c.ending.Load() || c.conn.Closed() }

// Close closes the queue of a connection that has ended, and any queue that OpenQueueForRedirect creates later.
func (c *Client) Close() {
	c.removed.Store(true)
	if q := c.Queue(); q != nil {
		q.Close()
	}
}
