package resp

import "time"

// Upper estimates of the processor time for one write to a socket, and for each of its bytes.
const (
	pushWriteCostMax = 50 * time.Microsecond
	pushByteCostMax  = 2 * time.Nanosecond
)

// startPushes starts the goroutine that sends the session's push messages, if the session has a push queue and the
// goroutine isn't running.
func (c *conn) startPushes() {
	if p := c.session.PushQueue(); p != nil && !c.pushes {
		c.pushes = true
		p.HandToWriter()
		c.out.routines.Go(func() {
			for p.Wait() {
				if c.sendQueued(p) != nil {
					c.session.Close() // Wake the connection's goroutine, which may be waiting for input.
					return
				}
			}
		})
	}
}

// chargePushWrite charges the namespace for a write of push messages that has just ended. A write may have waited for the client, so it
// counts for no more than a write of that size can take without waiting.
func (c *conn) chargePushWrite(began time.Time, bytes int) {
	c.charge(min(time.Since(began), longestPushWrite(bytes)))
}

// longestPushWrite returns the time that a write of push messages can take without waiting.
func longestPushWrite(bytes int) time.Duration {
	return pushWriteCostMax + time.Duration(bytes)*pushByteCostMax
}

// charge adds work of the connection to its namespace's execution time.
func (c *conn) charge(took time.Duration) { c.server.Executor.ChargeConnection(c.session, took) }

// stopPushes stops the goroutine that sends push messages, so that an event loop can take over that job. It returns
// false if a write is in progress.
func (c *conn) stopPushes() bool {
	p := c.session.PushQueue()
	if p == nil {
		return true
	}
	if !c.out.writeMu.TryLock() {
		return false
	}
	p.HandToEventLoop()
	c.out.writeMu.Unlock()
	c.out.routines.Wait()
	c.pushes = false
	return true
}

// stopSenders stops the sending goroutines and waits for them. The socket must already be closed, so that no write
// blocks.
func (c *conn) stopSenders() {
	c.server.Executor.BeginClose(c.session)
	if p := c.session.PushQueue(); p != nil && p.Close() {
		c.server.logPushOverflow(c)
	}
	c.out.routines.Wait()
}

func (s *Server) logPushOverflow(c *conn) {
	if suppressed, ok := s.pushOverflowLog.allow(time.Now()); ok {
		s.Log.Warn("connection cut: its queue of push messages overflowed", "session", c.session.ID, "remote_addr", c.session.Peer.Remote, "suppressed", suppressed)
	}
}
