package loadgen

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// run is the state of a running load.
type run struct {
	load   *Load
	conns  []*conn
	epoll  int
	rand   random
	began  time.Time
	now    time.Duration // since began
	result Result
	asked  int64   // commands that were sent
	paused []*conn // connections that wait because of Load.Rate
}

func (l *Load) run(ctx context.Context) (*Result, error) {
	// Dedicate a thread to the connections. It blocks in epoll and never parks in Go's scheduler, and no other
	// goroutine waits for it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r := &run{load: l, rand: random(l.Seed*0x9e3779b97f4a7c15 + 1)}
	defer r.close()
	if err := r.connect(ctx); err != nil {
		return nil, err
	}
	pid := l.serverPID(ctx)
	before, known := processCPU(pid)
	if err := r.loop(ctx); err != nil {
		return nil, err
	}
	if after, ok := processCPU(pid); ok && known {
		r.result.CPU = after - before
	}
	return &r.result, nil
}

func (r *run) connect(ctx context.Context) error {
	var err error
	if r.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		r.epoll = -1
		return fmt.Errorf("create an epoll instance: %w", err)
	}
	for range r.load.Conns {
		c, err := dial(ctx, r.load)
		if err != nil {
			return err
		}
		c.number = int32(len(r.conns))
		r.conns = append(r.conns, c)
		event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: c.number}
		if err := unix.EpollCtl(r.epoll, unix.EPOLL_CTL_ADD, c.fd, &event); err != nil {
			return fmt.Errorf("watch a connection: %w", err)
		}
	}
	return nil
}

func (r *run) close() {
	for _, c := range r.conns {
		_ = unix.Close(c.fd)
	}
	if r.epoll >= 0 {
		_ = unix.Close(r.epoll)
	}
}

// loop sends a pipeline on each connection, and sends the next pipeline as soon as the previous one is answered.
func (r *run) loop(ctx context.Context) error {
	r.began = time.Now()
	for _, c := range r.conns {
		if err := r.send(c); err != nil {
			return err
		}
	}
	events := make([]unix.EpollEvent, 512)
	last := time.Duration(0)
	for r.result.Requests < r.asked || len(r.paused) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		timeoutMS := 1000
		if len(r.paused) > 0 {
			timeoutMS = 1
		}
		n, err := unix.EpollWait(r.epoll, events, timeoutMS)
		if err != nil && err != unix.EINTR {
			return fmt.Errorf("wait for replies: %w", err)
		}
		r.now = time.Since(r.began)
		if n > 0 {
			r.result.Gap = max(r.result.Gap, r.now-last)
			last = r.now
		}
		for len(r.paused) > 0 && !r.aheadOfRate() {
			c := r.paused[0]
			r.paused = r.paused[1:]
			if err := r.send(c); err != nil {
				return err
			}
		}
		for i := range max(n, 0) {
			if err := r.handleEvents(r.conns[events[i].Fd], events[i].Events); err != nil {
				return err
			}
		}
	}
	r.result.Took = time.Since(r.began)
	return nil
}

// handleEvents handles a connection that has become readable or writable.
func (r *run) handleEvents(c *conn, events uint32) error {
	if events&unix.EPOLLOUT != 0 {
		return r.flush(c)
	}
	answered, err := c.receive(&r.result)
	if err != nil || !answered {
		return err
	}
	took := time.Since(r.began) - c.sent
	r.result.Latency.Add(took, int64(c.batch))
	r.result.Requests += int64(c.batch)
	return r.send(c)
}

// aheadOfRate reports whether another command would exceed Load.Rate.
func (r *run) aheadOfRate() bool {
	return r.load.Rate > 0 && float64(r.asked) > r.load.Rate*r.now.Seconds()
}

// send writes the next pipeline of a connection, unless the load has ended or is ahead of its rate.
func (r *run) send(c *conn) error {
	c.batch, c.waiting = 0, 0
	n := int64(r.load.Pipeline)
	if r.load.Requests > 0 {
		n = min(n, r.load.Requests-r.asked)
	}
	if n <= 0 || (r.load.Duration > 0 && r.now >= r.load.Duration) {
		return nil
	}
	if r.aheadOfRate() {
		r.paused = append(r.paused, c)
		return nil
	}
	c.out = c.out[:0]
	for range n {
		c.out = r.load.Workload.appendCommand(c.out, &r.rand)
	}
	c.batch, c.waiting = int(n), int(n)
	r.asked += n
	c.sent = time.Since(r.began)
	return r.flush(c)
}

// flush writes pending output. If the socket's buffer is full, it makes epoll report when the socket is writable again.
func (r *run) flush(c *conn) error {
	done, err := c.flush()
	if err != nil || done == !c.blocked {
		return err
	}
	event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: c.number}
	if !done {
		event.Events = unix.EPOLLOUT
	}
	c.blocked = !done
	if err := unix.EpollCtl(r.epoll, unix.EPOLL_CTL_MOD, c.fd, &event); err != nil {
		return fmt.Errorf("watch a connection: %w", err)
	}
	return nil
}
