package tracking

import (
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/push"
)

// Conn is what the package knows of a client's connection. Any goroutine may call its methods, also under locks.
type Conn interface {
	NamespaceID() uint64
	Subscribed() bool
}

// Client is a connection's side of client-side caching. Only the goroutine that executes the connection's commands may
// use it, unless a comment says otherwise.
//
// In the methods that write to the connection's reply buffer, silenced is true while CLIENT REPLY suppresses replies.
// Invalidations then stay in the queue.
type Client struct {
	Caching bool // CLIENT CACHING was called for the next command.

	conn    Conn
	pushes  *push.Client
	tracker atomic.Pointer[tracker]
	// expiredPushes is the number of queued messages that go before the current read's reply, because the read found a
	// key expired and invalidated it. It is 0 if the read invalidated nothing.
	expiredPushes    int
	isRedirectTarget atomic.Bool // The session has been sent another session's invalidations.
}

// Init must be called before the client turns tracking on, or Config.Client can return it.
func (c *Client) Init(conn Conn, pushes *push.Client) { c.conn, c.pushes = conn, pushes }

// Mode returns the tracking options, or nil if tracking is off. Any goroutine may call it.
func (c *Client) Mode() *Mode {
	if t := c.tracker.Load(); t != nil {
		return t.mode.Load()
	}
	return nil
}

// RedirectBroken reports whether an invalidation could not be sent to the session that the client redirects to. Any
// goroutine may call it.
func (c *Client) RedirectBroken() bool {
	t := c.tracker.Load()
	return t != nil && t.broken.Load()
}

// IsRedirectTarget reports whether the connection has been sent another client's invalidations. Any goroutine may call
// it.
func (c *Client) IsRedirectTarget() bool { return c.isRedirectTarget.Load() }

// SetMode sets the tracking options. A nil mode turns tracking off. ns must stay the same until Reset, and the
// connection's push.Client must have a queue.
func (c *Client) SetMode(ns *Namespace, mode *Mode) {
	t := c.tracker.Load()
	if t == nil && mode != nil {
		t = &tracker{client: c, of: ns}
		c.tracker.Store(t)
	}
	if t != nil && t.mode.Load() != mode {
		t.setMode(mode)
	}
}

// Reset turns tracking off when the connection leaves its namespace or ends. It returns the previous options.
func (c *Client) Reset() *Mode {
	mode := c.Mode()
	c.SetMode(nil, nil)
	c.tracker.Store(nil)
	c.Caching = false
	return mode
}

// InvalidateAll tells the client to drop its whole cache, if it has tracking on.
func (c *Client) InvalidateAll() { c.Invalidate(nil) }

// InvalidateAfterLateSwitch is called after a transaction that another node has executed while this client still had the mode former.
// All of its reads are tracked. That isn't enough if the transaction has switched to or from BCAST, or has ended NOLOOP.
func (c *Client) InvalidateAfterLateSwitch(former *Mode) {
	mode := c.Mode()
	if mode == nil || mode == former {
		return
	}
	if mode.Broadcast || former != nil && (former.Broadcast || former.NoLoop) {
		c.InvalidateAll()
	}
}

// Invalidate is like InvalidateAll, for the given keys unless they are nil. Any goroutine may call both.
func (c *Client) Invalidate(keys [][]byte) {
	if t := c.tracker.Load(); t != nil {
		t.invalidate(keys)
	}
}

// WriteInvalidations moves the queued messages of a tracking client into its reply buffer. The caller holds the locks of
// the keys that the client's commands read, so these keys can't change any more. first is true before the client's
// first reply in this batch. That first call also holds back later messages until the replies are sent.
func (c *Client) WriteInvalidations(out *family.Reply, silenced, first bool) {
	t := c.tracker.Load()
	if t == nil {
		return
	}
	if first {
		t.inline = t.inline[:0]
	}
	if from := out.Len(); (first || c.pushes.Bytes() > 0) && !silenced {
		if c.pushes.DrainAndPause(out); !first {
			t.inline = append(t.inline, [2]int{from, out.Len()})
		}
	}
}

// BeginCommand must be called before each command that WriteOwnInvalidations may follow.
func (c *Client) BeginCommand() { c.expiredPushes = 0 }

// WriteOwnInvalidations writes the messages that were queued during the client's last command. at is the offset at which
// that command's reply begins. As in Redis, the messages follow the reply. But if the command was a read that found a
// key expired, the invalidation of that key precedes the reply.
func (c *Client) WriteOwnInvalidations(out *family.Reply, silenced bool, at int) {
	if c.expiredPushes > 0 && !silenced {
		end := out.Len()
		c.pushes.DrainOldestAndPause(out, c.expiredPushes)
		out.MoveTailBefore(at, end)
		if t := c.tracker.Load(); t != nil {
			t.inline = append(t.inline, [2]int{at, at + out.Len() - end})
		}
	}
	c.expiredPushes = 0
	c.WriteInvalidations(out, silenced, false)
}

// KeepInvalidationsOnRestart saves the invalidations between the replies of a batch that is about to be restarted, and so
// discards its replies. It moves them to offset start, where the replies begin, and returns the offset at which they
// end. ok is false if they are lost, because the buffer has overflowed.
func (c *Client) KeepInvalidationsOnRestart(out *family.Reply, start int) (end int, ok bool) {
	t := c.tracker.Load()
	if t == nil || len(t.inline) == 0 {
		return start, true
	}
	if out.Overflowed() {
		return start, false
	}
	for _, span := range t.inline {
		start += copy(out.Bytes()[start:], out.Bytes()[span[0]:span[1]])
	}
	t.inline = t.inline[:0]
	return start, true
}
