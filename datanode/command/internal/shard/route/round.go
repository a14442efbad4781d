package route

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

const (
	// slowReply is how long a Router waits for a reply before it calls Client.Wait, which costs about as much as a command.
	// It is also the interval at which an interrupt is repeated, since it may arrive just before the command blocks.
	slowReply = 100 * time.Millisecond
	// The bounds of the backoff between attempts. A new view ends it at once.
	backoffMin = time.Millisecond
	backoffMax = 100 * time.Millisecond
	// A blocking command that is refused after this time has been blocked, so its next attempts get a new timeout.
	blockedMin = time.Second
)

// Unavailable returns the reply to a request that a group has not executed in time.
func Unavailable(group uint32) family.Error {
	return family.Error(fmt.Sprintf("TRYAGAIN the command needs a shard in group %d, whose primary can't be reached or is changing, nothing was written", group))
}

// round is the execution of some consecutive requests of a pipeline.
type round struct {
	*Router
	ctx         context.Context
	view        *tenant.View
	ns          *tenant.Namespace
	settings    Settings
	ownShards   bool
	inEventLoop bool // Sending must not wait.

	calls       []call
	answered    int
	parts       []part // Those of the current attempt, in the order of their calls.
	used        []*link
	unreachable map[uint32]error // The groups that the current attempt has failed to reach.
	heldBytes   int
	skipPause   bool  // The current attempt has not tried to open a link that it needs.
	expired     bool  // The current attempt is the last one.
	stopped     error // Why nothing more may be sent.
}

// call is a request in progress.
type call struct {
	Request
	index     int
	pending   int    // The number of parts without a result.
	done      []part // The others.
	heldBytes int
}

// part is a call's command for one shard or group.
type part struct {
	call  *call
	slots hashslot.Range
	keys  []int32 // For a command that is divided by its keys, their positions in the arguments.
	shard placement.ShardID
	group uint32
	link  *link // Nil unless the current attempt has sent the part.
	reply []byte
	// ownsReply is false if reply points into the link's buffer.
	ownsReply bool
	err       error
}

// run completes the first attempt, and makes more until every request is answered.
func (o *round) run() {
	backoff := retry.Backoff{Min: backoffMin, Max: backoffMax}
	var began, sent, failingSince time.Time // Most rounds never read the clock.
	for blocked := o.settings.Blocked; ; o.send() {
		if o.calls[0].Blocks {
			sent = o.cfg.Clock()
			began = cmp.Or(began, sent)
		}
		again := o.receive()
		if len(again) == 0 {
			return
		}
		failingSince = cmp.Or(failingSince, o.cfg.Clock())
		o.pause(min(backoff.Next(), o.cfg.HoldTimeout-o.cfg.Clock().Sub(failingSince)))
		now := o.cfg.Clock()
		if o.calls[0].Blocks {
			o.settings.Blocked = blocked + now.Sub(began)
			if now.Sub(sent) > blockedMin {
				failingSince = now
			}
		}
		o.expired, o.parts = now.Sub(failingSince) >= o.cfg.HoldTimeout, emptied(o.parts)
		for _, p := range again {
			p.call.pending--
			o.divide(p)
		}
	}
}

// pause waits for a new view, for at most d.
func (o *round) pause(d time.Duration) {
	v, changed := o.client.View()
	if v == o.view && o.stopped == nil && !o.skipPause {
		o.stopped = o.client.Wait(o.ctx, false, func(ctx context.Context) error {
			select {
			case <-changed:
			case <-time.After(d):
			case <-ctx.Done():
			}
			return ctx.Err()
		})
		v, _ = o.client.View()
	}
	o.skipPause = false
	if ns := v.Namespace(o.cfg.Namespace); ns != nil {
		o.view, o.ns = v, ns
	}
}

// receive reads the replies of an attempt, and answers the requests that are complete. It returns the parts to repeat.
func (o *round) receive() (again []part) {
	for i := range o.parts {
		p := &o.parts[i]
		if p.link != nil {
			o.readResult(p)
		}
		if p.link = nil; p.reply == nil && p.err == nil {
			again = append(again, *p)
		} else {
			o.finish(p)
		}
	}
	return again
}

// readResult sets the reply or the error of a part that was sent, or neither if it must be repeated.
func (o *round) readResult(p *part) {
	l, c := p.link, p.call
	var queueError []byte
	for range c.Queued {
		if reply := o.awaitReply(p); queueError == nil && isError(reply) {
			queueError = fmt.Appendf(nil, "-EXECABORT Transaction discarded because of: %s", bytes.TrimPrefix(reply[1:], []byte("ERR ")))
		}
	}
	switch p.reply = o.awaitReply(p); {
	case p.reply != nil:
		p.ownsReply = l.in.ownsValue
		if queueError != nil && bytes.HasPrefix(p.reply, []byte("-EXECABORT")) {
			p.reply = queueError
		}
		if c.Watches && !isError(p.reply) {
			o.watching, o.watchLost = l, o.watchLost || o.watching != nil && o.watching != l
		} else if c.Queued != nil {
			o.watching = nil // EXEC has ended the watch.
		}
		return
	case errors.Is(l.err, errRefused):
		if c.Blocks && l.blockedArgs != nil {
			c.Args, c.Encoded = l.blockedArgs, nil
		}
	case c.Writes, c.Blocks && c.Rule == nil: // Only the routed session knew what XREAD's $ stood for.
		p.err = ErrUnknown
	case l.lastWrite > c.index: // If the read were repeated, it could see a later write.
		p.err = cmp.Or(o.stopped, error(Unavailable(p.group)))
	}
	if p.err == nil && o.expired {
		p.err = Unavailable(p.group)
	}
}

// awaitReply returns the next reply on a part's link, or nil if the link has ended.
func (o *round) awaitReply(p *part) []byte {
	for l := p.link; ; {
		if reply := l.nextReply(); reply != nil || l.err != nil {
			return reply
		}
		switch {
		case o.client.Gone() || o.ctx.Err() != nil:
			o.stopped = cmp.Or(o.stopped, context.Canceled)
			l.close(errBroken)
		case o.stopped != nil || l.interrupted:
			l.interrupt()
			o.awaitInputBriefly(l)
		case p.call.Blocks || !o.awaitInputBriefly(l):
			o.awaitInput(p)
		}
	}
}

func (o *round) awaitInputBriefly(l *link) (arrived bool) {
	o.timer.Reset(slowReply)
	select {
	case <-l.ready:
		return true
	case <-o.timer.C:
		return false
	}
}

// awaitInput waits for input on a part's link. It interrupts the link if the group gets another primary, because a
// deposed one may never learn of that.
func (o *round) awaitInput(p *part) {
	o.stopped = o.client.Wait(o.ctx, p.call.Blocks, func(ctx context.Context) error {
		for {
			v, changed := o.client.View()
			if o.nodeFor(v, p) != p.link.node {
				p.link.interrupt()
				return nil
			}
			select {
			case <-p.link.ready:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			case <-changed:
			}
		}
	})
}

// finish records a part's result, and answers the leading requests that are complete.
func (o *round) finish(p *part) {
	c := p.call
	c.pending--
	direct := c.index == o.answered && c.Rule == nil
	if direct {
		o.client.Answer(c.index, p.reply, p.err)
	} else {
		o.hold(*p)
	}
	p.reply = nil
	if direct {
		o.advance()
	}
	for o.answered < len(o.calls) && o.calls[o.answered].pending == 0 {
		o.answerFromParts(&o.calls[o.answered])
		o.advance()
	}
}

// answerFromParts merges the results of a call. Their memory is released first, because it counts again in the client's buffer.
func (o *round) answerFromParts(c *call) {
	reply, err := o.merge(c)
	o.heldBytes -= c.heldBytes
	c.done = nil
	o.client.Answer(c.index, reply, err)
}

// advance goes on to the next request. It may wait for a slow client, so no reply that isn't counted may still be referenced.
func (o *round) advance() {
	o.answered++
	if o.answered < len(o.calls) {
		o.client.FlushIfLarge()
	}
}

// hold keeps a part's result until its request can be answered.
func (o *round) hold(p part) {
	c := p.call
	if !o.charge(c, len(p.reply)) {
		if p.reply, p.err = nil, ErrMemory; c.Writes {
			p.err = ErrUnknown
		}
	}
	if c.Rule == nil || !c.Writes && p.keys != nil {
		o.holdsRead.Store(true)
	}
	if !p.ownsReply {
		p.reply = bytes.Clone(p.reply)
	}
	c.done = append(c.done, p)
}

// charge counts n bytes until the call is answered, and reports whether the client has them.
func (o *round) charge(c *call, n int) bool {
	if n > 0 && !o.mayAllocate(n) {
		return false
	}
	o.heldBytes, c.heldBytes = o.heldBytes+n, c.heldBytes+n
	return true
}

func isError(reply []byte) bool { return len(reply) > 0 && reply[0] == '-' }
