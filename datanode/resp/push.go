package resp

import "time"

// startPushes reports whether others send the session something all the time, so that it is never parked. Whatever they send is written by a goroutine
// beside the connection's own, and while the connection is parked by its loop.
func (c *conn) startPushes() bool {
	p := c.session.Pushes()
	if p == nil {
		return false
	}
	if !c.pushes {
		c.pushes = true
		p.Attend()
		c.out.routines.Go(func() {
			for p.Wait() {
				if c.deliver(p) != nil {
					c.session.Close() // its own goroutine may wait for commands
					return
				}
			}
		})
	}
	return c.session.Watches()
}

// stopPushes ends the goroutine that writes what others send, unless it is writing, and has the loop look for that.
func (c *conn) stopPushes() bool {
	p := c.session.Pushes()
	if p == nil {
		return true
	}
	if !c.out.writeMu.TryLock() {
		return false
	}
	p.Leave()
	c.out.writeMu.Unlock()
	c.out.routines.Wait()
	c.pushes = false
	return true
}

// endSending ends the goroutines that send, and waits for them. The connection is closed, so that none can be writing for long.
func (c *conn) endSending() {
	c.server.Executor.BeginClose(c.session)
	if p := c.session.Pushes(); p != nil && p.Close() {
		if suppressed, ok := c.server.pushOverflowLog.allow(time.Now()); ok {
			c.server.Log.Warn("connection cut: too much waited to be sent to it", "session", c.session.ID, "remote_addr", c.session.Peer.Remote, "suppressed", suppressed)
		}
	}
	c.out.routines.Wait()
}
