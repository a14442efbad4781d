package multiplex

import (
	"encoding/binary"
	"io"
	"runtime"
)

func appendFrame(dst []byte, kind byte, id uint64, length int, payload []byte) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, kind), id)
	return append(binary.BigEndian.AppendUint32(dst, uint32(length)), payload...)
}

// enqueue queues a frame without a payload for the writing goroutine. c.mu must be held.
func (c *Conn) enqueue(kind byte, id uint64, length int) {
	c.queue = appendFrame(c.queue, kind, id, length, nil)
	c.wakeWriter()
}

// wakeWriter makes the writing goroutine look at the queue. c.mu must be held.
func (c *Conn) wakeWriter() {
	if !c.woken {
		c.woken = true
		signal(c.queued)
	}
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// takeQueue returns the queued frames. The caller must write them, and then clear c.writing. c.mu must be held.
func (c *Conn) takeQueue() []byte {
	c.writing = true
	c.taken, c.queue = c.queue, c.taken[:0]
	if c.room != nil {
		close(c.room)
		c.room = nil
	}
	return c.taken
}

// writeFrames is the writing goroutine.
func (c *Conn) writeFrames() error {
	for {
		select {
		case <-c.queued:
		case <-c.done:
			return nil
		}
		c.mu.Lock()
		if len(c.queue) < gatherBytes {
			c.mu.Unlock()
			runtime.Gosched()
			c.mu.Lock()
		}
		c.woken = false
		if c.writing { // flush wakes this goroutine again.
			c.mu.Unlock()
			continue
		}
		frames, stopping := c.takeQueue(), c.stopping
		c.mu.Unlock()
		if err := c.writeAndWait(frames); err != nil {
			return err
		}
		if half, ok := c.nc.(interface{ CloseWrite() error }); stopping && ok {
			return half.CloseWrite()
		} else if stopping {
			return io.EOF
		}
	}
}

// writeAndWait writes the result of takeQueue, and waits until the socket has accepted it.
func (c *Conn) writeAndWait(frames []byte) error {
	_, err := c.nc.Write(frames)
	if err == nil && c.nonblocking != nil {
		err = c.nonblocking.Flush()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writing = false
	return err
}

// flush writes the queued frames on the caller's goroutine, or else wakes the writing goroutine. It never waits for the peer.
func (c *Conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 {
		return
	}
	if !c.mayWriteAtOnce() {
		c.wakeWriter()
		return
	}
	frames := c.takeQueue()
	c.mu.Unlock()
	if _, err := c.nc.Write(frames); err != nil {
		_ = c.nc.Close() // The reading goroutine then ends the streams. Their callbacks may need locks that the caller holds.
	}
	c.mu.Lock()
	c.writing = false
	if len(c.queue) > 0 || c.stopping || c.nonblocking.HasUnsent() {
		c.wakeWriter()
	}
}

// mayWriteAtOnce reports whether flush may write the queue itself. c.mu must be held.
func (c *Conn) mayWriteAtOnce() bool {
	if c.nonblocking == nil || c.stopping || len(c.queue) > gatherBytes {
		return false
	}
	return !c.writing && !c.woken // While the socket is full, the writing goroutine has been woken or waits for it.
}
