package resp

import (
	"errors"
	"syscall"
	"time"

	"github.com/tidwall/redcon"
)

// reply is a claimed connection whose replies are there.
type reply struct {
	conn *conn
	rest []redcon.Command // that were not executed
	n    int              // of the others, each of which has a reply
	cold bool
}

// ioBatch is the transfers of one batch, and whose each is.
type ioBatch struct {
	list  [batchMax]socketIO
	of    [batchMax]reply
	n     int
	bytes int
}

func (s *ioBatch) add(r reply, b []byte) {
	s.list[s.n], s.of[s.n] = socketIO{fd: r.conn.fd, b: b}, r
	s.n, s.bytes = s.n+1, s.bytes+len(b)
}

func (s *ioBatch) full() bool { return s.n == batchMax || s.bytes >= batchBytes }

func (s *ioBatch) clear() {
	clear(s.list[:s.n])
	clear(s.of[:s.n])
	s.n, s.bytes = 0, 0
}

// harmless reports whether the error of a transfer, if it has one, leaves the connection as it was.
func harmless(err error) bool {
	return err == nil || errors.Is(err, syscall.EAGAIN) || errors.Is(err, syscall.EINTR)
}

// answer writes the replies of connections, short ones together.
func (l *loop) answer(replies []reply, s *ioBatch, now time.Time) {
	for i, r := range replies {
		switch c := r.conn; {
		case !c.mayAnswer():
		case c.session.Out.Len() > 0 && c.session.Out.Len() <= rawSyscallBytes:
			s.add(r, c.session.Out.Bytes())
		default:
			n, err := transfer(syscall.SYS_WRITE, c.fd, c.session.Out.Bytes())
			l.answered(r, n, err, now)
		}
		if !s.full() && i < len(replies)-1 {
			continue
		}
		l.writes.transfer(syscall.SYS_WRITE, s.list[:s.n])
		for k, t := range s.list[:s.n] {
			l.answered(s.of[k], t.n, t.err, now)
		}
		s.clear()
	}
}

// mayAnswer reports whether a connection is to get its replies. If not, it has ended.
func (c *conn) mayAnswer() bool {
	defer c.recoverPanic()
	closing, drop := c.session.Closing()
	if drop || !closing && c.account() != nil {
		c.drop()
		return false
	}
	return true
}

// answered goes on with a connection of whose replies n bytes were written.
func (l *loop) answered(r reply, n int, err error, now time.Time) {
	c := r.conn
	defer c.recoverPanic()
	if !harmless(err) {
		c.drop()
		return
	}
	c.session.Touch(now)
	out, n := c.session.Out, max(n, 0)
	if closing, _ := c.session.Closing(); n < out.Len() || closing || r.cold || len(r.rest) > 0 {
		out.Skip(n)
		c.unpark(r.rest)
		return
	}
	c.busy.Store(false)
	if out.Reset(keepOutput) {
		_ = c.account() // of less; one that was cut ends by itself
	}
	if p := c.session.Pushes(); p != nil {
		p.Release()
	}
	l.unclaim(c)
}
