package importer

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// Waiting for a rate limit.
//
// Atoll refuses a command that exceeds one of its namespace's rates, and executes no part of it. The simple way is to treat that like
// any temporary error, and to repeat the whole step. But a step may need more than the limit allows at once, such as 2,000 commands or
// one large value and then its expiry. It would fail every time, and use up the tenant's rate with each attempt.
//
// So a Conn waits, and sends only the refused commands again. It holds the replies that have overtaken them, and its caller gets all
// replies in order. The commands of one pipeline may therefore execute in any order, and must not depend on each other.

// The bounds of the pause after a refusal. A namespace saves up its rates for one second, so a pause wastes none of them.
const (
	ratePauseMin = 50 * time.Millisecond
	ratePauseMax = 500 * time.Millisecond
)

// isRateLimit reports whether err says that a rate limit of an Atoll has refused the command.
func isRateLimit(err error) bool {
	reply, ok := errors.AsType[ReplyError](err)
	return ok && strings.HasPrefix(string(reply), "LIMIT ") && strings.Contains(string(reply), " per second: ")
}

// Pipeline sends independent commands at once, and waits for the rate limits that refuse some of them.
//
// read must take the reply to command i from the connection, and return an error reply as a ReplyError. take then gets read's results
// in the order of the commands, except that any other error of read is passed on at once, and ends the pipeline. If Pipeline returns an
// error, the connection must be closed.
func (c *Conn) Pipeline(ctx context.Context, commands [][]string, read func(i int) (any, error), take func(i int, reply any, err error) error) error {
	defer c.bindToContext(ctx)()
	p := pipeline{conn: c, commands: commands, read: read, take: take}
	backoff := retry.Backoff{Min: ratePauseMin, Max: ratePauseMax}
	for window := len(commands); p.next < len(commands); {
		answered, refused, err := p.runRound(window)
		if err != nil {
			return err
		}
		window = max(1, 2*answered) // Sending all the rest again would mostly be refused again.
		if answered > 0 {
			backoff.Reset()
		}
		if refused > 0 && !backoff.Wait(ctx) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// pipeline is the state of one call of Conn.Pipeline.
type pipeline struct {
	conn     *Conn
	commands [][]string
	read     func(i int) (any, error)
	take     func(i int, reply any, err error) error

	next int               // The first command whose reply hasn't been taken.
	held map[int]heldReply // The replies to later commands.
}

type heldReply struct {
	value any
	err   error
}

// runRound sends up to window of the commands that have no reply yet, and reads what the server says to each.
func (p *pipeline) runRound(window int) (answered, refused int, err error) {
	sent, err := p.send(window)
	if err != nil {
		return 0, 0, err
	}
	for _, i := range sent {
		reply, err := p.read(i)
		if _, replied := errors.AsType[ReplyError](err); err != nil && !replied {
			if explained := p.take(i, reply, err); explained != nil {
				return 0, 0, explained
			}
			return 0, 0, err
		}
		if p.conn.Observer != nil {
			p.conn.Observer.NoteReply(p.commands[i])
		}
		if isRateLimit(err) {
			refused++
			continue
		}
		answered++
		if err := p.deliver(i, heldReply{reply, err}); err != nil {
			return 0, 0, err
		}
	}
	return answered, refused, nil
}

// send returns the indexes of the commands that it has sent.
func (p *pipeline) send(window int) ([]int, error) {
	sent := make([]int, 0, min(window, len(p.commands)-p.next))
	for i := p.next; i < len(p.commands) && len(sent) < window; i++ {
		if _, has := p.held[i]; has {
			continue
		}
		if err := p.conn.Send(p.commands[i]...); err != nil {
			return nil, err
		}
		sent = append(sent, i)
	}
	return sent, p.conn.W.Flush()
}

// deliver holds the reply to command i if an earlier one is missing. Otherwise it passes on that reply, and the held ones that follow.
func (p *pipeline) deliver(i int, reply heldReply) error {
	if i != p.next {
		if p.held == nil {
			p.held = map[int]heldReply{}
		}
		p.held[i] = reply
		return nil
	}
	for has := true; has; {
		if err := p.take(p.next, reply.value, reply.err); err != nil {
			return err
		}
		p.next++
		reply, has = p.held[p.next]
		delete(p.held, p.next)
	}
	return nil
}
