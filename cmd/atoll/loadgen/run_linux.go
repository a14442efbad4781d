package loadgen

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/atolldb/atoll/internal/redis/respclient"
	"golang.org/x/sys/unix"
)

// run is the state of a running load.
type run struct {
	load    *Load
	conns   []*conn
	epoll   int
	rand    random
	began   time.Time
	now     time.Duration // since began
	result  Result
	sent    int64   // operations that were sent
	busy    int     // connections that wait for replies, without the consumers that wait for a job
	paused  []*conn // connections that wait because of Load.Rate or the backlog
	scratch []byte

	tenants    []*tenant
	popularity *zipf // Draws the tenant of each pipeline in a skewed workload; otherwise nil.

	// backlog is the number of jobs and messages that were sent and have not arrived. Producers pause at backlogMax. Without that
	// bound, the latency of a job would only measure how long the producers have been faster than the consumers.
	backlog, backlogMax int64
	lastProgress        time.Duration // when the last pipeline was answered, or the last job arrived
	// backlogStamps is the sum of the time stamps that were sent, less those that have arrived. In the count alone, a job that
	// arrives twice would make up for one that is lost.
	backlogStamps time.Duration
}

// lostAfterDefault is how long a run without progress waits for its backlog, which then counts as lost.
const lostAfterDefault = 10 * time.Second

func (l *Load) run(ctx context.Context) (*Result, error) {
	// Dedicate a thread to the connections. It blocks in epoll and never parks in Go's scheduler, and no other
	// goroutine waits for it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r := &run{load: l, rand: random(l.Seed*0x9e3779b97f4a7c15 + 1)}
	defer r.close(ctx)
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

// loop sends a pipeline on each connection, and sends the next pipeline as soon as the previous one is answered.
func (r *run) loop(ctx context.Context) error {
	r.began = time.Now()
	for _, c := range r.senders() {
		if err := r.send(c); err != nil {
			return err
		}
	}
	events := make([]unix.EpollEvent, 512)
	last := time.Duration(0)
	for r.busy > 0 || len(r.paused) > 0 || (r.backlog > 0 && r.result.Errors == 0) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if r.busy == 0 && r.backlog > 0 && r.now-r.lastProgress > cmp.Or(r.load.lostAfter, lostAfterDefault) {
			r.result.Lost = r.backlog
			break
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
		for i := range max(n, 0) {
			if err := r.handleEvents(r.conns[events[i].Fd], events[i].Events); err != nil {
				return err
			}
		}
		if err := r.resume(); err != nil {
			return err
		}
	}
	r.result.Took = time.Since(r.began)
	r.result.Mismatch = r.result.Errors == 0 && r.result.Lost == 0 && (r.backlog != 0 || r.backlogStamps != 0)
	return nil
}

// handleEvents handles a connection that has become readable or writable.
func (r *run) handleEvents(c *conn, events uint32) error {
	if events&unix.EPOLLOUT != 0 {
		if err := r.flush(c); err != nil {
			return err
		}
	}
	if err := c.receive(); err != nil {
		return err
	}
	at := 0
	for c.waiting > 0 || c.consumer {
		n := respclient.Length(c.in[at:], replyMax)
		if n == 0 {
			break
		}
		if n < 0 {
			return fmt.Errorf("read a reply: unknown type %q", c.in[at])
		}
		if err := r.handleReply(c, c.in[at:at+n]); err != nil {
			return err
		}
		at += n
	}
	c.in = append(c.in[:0], c.in[at:]...)
	return nil
}

// handleReply counts a reply, and sends the connection's next commands if it was the last of a pipeline.
func (r *run) handleReply(c *conn, reply []byte) error {
	r.countError(reply)
	if c.waiting == 0 {
		return r.consume(c, reply)
	}
	r.checkWait(c, reply)
	if c.hasNextTrip() {
		c.saveReply(reply)
	}
	c.waiting--
	if c.waiting > 0 {
		return nil
	}
	r.busy--
	r.lastProgress = r.now
	if c.consumer {
		return r.write(c, c.tenant.take, 0)
	}
	if c.hasNextTrip() {
		c.trip++
		return r.sendTrip(c)
	}
	if followUp := c.followUp; followUp.count > 0 {
		c.followUp.count = 0
		return r.write(c, followUp.text, followUp.count)
	}
	r.count(time.Since(r.began)-c.sent, c.operations)
	return r.send(c)
}

func (r *run) count(took time.Duration, operations int) {
	if operations > 0 {
		r.result.Latency.Add(took, int64(operations))
		r.result.Requests += int64(operations)
	}
}

func (r *run) countError(reply []byte) {
	if reply[0] == '*' && (r.load.Workload.transactions || r.load.Workload.sequence != nil) {
		reply = skipToError(reply)
	}
	if reply[0] != '-' {
		return
	}
	line, _, _ := bytes.Cut(reply[1:], []byte("\r\n"))
	r.addError(string(line))
}

// addError counts an error, and keeps the text of the first.
func (r *run) addError(text string) {
	r.result.Errors++
	if r.result.Error == "" {
		r.result.Error = text
	}
}

// consume handles what a waiting consumer receives: a job, a message, the null of a timeout, or an error.
func (r *run) consume(c *conn, reply []byte) error {
	if reply[0] == '-' {
		return nil
	}
	if stamp, ok := stampOfJob(reply); ok {
		r.count((time.Since(r.began)-stamp)%stampPeriod, 1)
		r.backlog--
		r.backlogStamps -= stamp
		r.lastProgress = r.now
		if acknowledge := c.tenant.delivery.acknowledge; acknowledge != nil {
			c.followUp.text = acknowledge(&c.tenant.Workload, c.followUp.text[:0], reply)
			return r.write(c, c.followUp.text, 1)
		}
	}
	return r.write(c, c.tenant.take, 0)
}

// ended reports whether the load sends no further operations. A workload with consumers ends at its first error, since the number of
// jobs to wait for is then unknown.
func (r *run) ended() bool {
	l := r.load
	return (l.Requests > 0 && r.sent >= l.Requests) || (l.Duration > 0 && r.now >= l.Duration) || (l.Workload.delivery != nil && r.result.Errors > 0)
}

// mustPause reports whether another operation would exceed Load.Rate, or the consumers are too far behind.
func (r *run) mustPause() bool {
	return (r.load.Rate > 0 && float64(r.sent) > r.load.Rate*r.now.Seconds()) || r.backlog >= r.backlogMax
}

// resume lets paused connections send.
func (r *run) resume() error {
	for len(r.paused) > 0 && (r.ended() || !r.mustPause()) {
		c := r.paused[0]
		r.paused = r.paused[1:]
		if err := r.send(c); err != nil {
			return err
		}
	}
	return nil
}

// send writes the next pipeline of a connection, unless the load has ended or must pause.
func (r *run) send(c *conn) error {
	if r.ended() {
		return nil
	}
	if r.mustPause() {
		r.paused = append(r.paused, c)
		return nil
	}
	if r.popularity != nil {
		c.tenant.idle = append(c.tenant.idle, c)
		c = r.takeIdle()
	}
	w, n := &c.tenant.Workload, int64(r.load.Pipeline)
	if r.load.Requests > 0 {
		n = min(n, r.load.Requests-r.sent)
	}
	if w.sequence != nil {
		return r.beginSequence(c, int(n))
	}
	if w.Name == "fill" && len(r.tenants) > 1 { // A fast namespace must not use up the requests of a slow one.
		if n = min(n, int64(w.Keys-w.next)); n == 0 {
			return nil
		}
	}
	from := len(c.out)
	w.batch = batch{stamp: stampAt(time.Since(r.began)), followUp: commands{text: c.followUp.text[:0]}}
	for range n {
		c.out = w.appendCommand(c.out, &r.rand)
	}
	r.sent += n
	r.backlog += int64(w.batch.deliveries)
	r.backlogStamps += time.Duration(w.batch.deliveries) * w.batch.stamp
	c.operations, c.followUp = int(n)-w.batch.produced, w.batch.followUp
	c.sent = time.Since(r.began)
	return r.start(c, from, int(n)+w.batch.moreReplies)
}

// write sends commands, if there are any, and expects a number of replies to them.
func (r *run) write(c *conn, text []byte, replies int) error {
	if len(text) == 0 {
		return nil
	}
	c.out = append(c.out, text...)
	return r.start(c, len(c.out)-len(text), replies)
}

// start sends the commands in c.out[from:], and expects a number of replies to them.
func (r *run) start(c *conn, from, replies int) (err error) {
	if c.waiting = replies; replies > 0 {
		r.busy++
	}
	if r.scratch, err = c.encrypt(from, r.scratch); err != nil {
		return fmt.Errorf("encrypt: %w", err)
	}
	return r.flush(c)
}

// flush writes pending output. If the socket's buffer is full, it makes epoll report when the socket is writable again. Replies are
// still read meanwhile, because a server may stop reading until it has sent them.
func (r *run) flush(c *conn) error {
	done, err := c.flush()
	if err != nil || done == !c.blocked {
		return err
	}
	event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: c.number}
	if !done {
		event.Events |= unix.EPOLLOUT
	}
	c.blocked = !done
	if err := unix.EpollCtl(r.epoll, unix.EPOLL_CTL_MOD, c.fd, &event); err != nil {
		return fmt.Errorf("watch a connection: %w", err)
	}
	return nil
}
