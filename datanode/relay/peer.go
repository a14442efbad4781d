package relay

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// destination is another node.
type destination struct {
	id, address string
	group       uint32
}

// peer is the send queue and stream to another node.
type peer struct {
	destination
	relay *Relay
	stop  context.CancelFunc
	ready chan struct{} // Signalled while the queue is not empty.

	mu      sync.Mutex
	waiting []published
	bytes   int
}

type published struct {
	m    *atollpb.PublishedMessage
	size int
	at   time.Time
}

// add queues a message, or returns false if the queue is full.
func (p *peer) add(m published) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting) > 0 && p.bytes+m.size > bytesMax {
		return false
	}
	p.waiting = append(p.waiting, m)
	p.bytes += m.size
	p.signal()
	return true
}

func (p *peer) signal() {
	select {
	case p.ready <- struct{}{}:
	default:
	}
}

// dropExpired drops the queued messages that are older than ageMax.
func (p *peer) dropExpired(now time.Time) {
	p.mu.Lock()
	old := 0
	for old < len(p.waiting) && now.Sub(p.waiting[old].at) > ageMax {
		p.bytes -= p.waiting[old].size
		old++
	}
	p.removeFirst(old)
	p.mu.Unlock()
	if old > 0 {
		p.relay.countDropped(p.id, old, errors.New("the messages were queued for too long"))
	}
}

// removeFirst removes the first n messages from the queue. p.mu must be held.
func (p *peer) removeFirst(n int) {
	clear(p.waiting[:n])
	if p.waiting = p.waiting[n:]; len(p.waiting) == 0 {
		p.waiting = nil
	}
}

// takeBatch removes and returns the next batch, after it has dropped the expired messages.
func (p *peer) takeBatch(now time.Time) (batch []*atollpb.PublishedMessage) {
	p.dropExpired(now)
	p.mu.Lock()
	defer p.mu.Unlock()
	size := 0
	for _, r := range p.waiting {
		if len(batch) > 0 && (size+r.size > batchBytes || len(batch) == batchMax) {
			break
		}
		batch = append(batch, r.m)
		size += r.size
	}
	p.bytes -= size
	if p.removeFirst(len(batch)); len(p.waiting) > 0 {
		p.signal()
	}
	return batch
}

// run opens a stream whenever messages are queued and no stream is open.
func (p *peer) run(ctx context.Context) {
	defer p.stop()
	backoff := retry.Backoff{Min: backoffMax / 16, Max: backoffMax}
	for {
		select {
		case <-p.ready:
			p.signal() // Signal again, because p.stream waits on the same channel.
		case <-ctx.Done():
			return
		}
		sent, err := p.streamBatches(ctx)
		if ctx.Err() != nil {
			return
		}
		p.relay.cfg.Log.Debug("a stream of published messages has ended", "node_id", p.id, "err", err)
		p.dropExpired(time.Now())
		if sent > 0 {
			backoff.Reset()
		}
		if !backoff.Wait(ctx) {
			return
		}
	}
}

// streamBatches sends batches until the stream breaks. It returns how many it has sent.
func (p *peer) streamBatches(ctx context.Context) (sent int, err error) {
	c := &p.relay.cfg
	conn, err := c.Conn(p.address)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := atollpb.NewReplicationClient(conn).Publish(ctx)
	if err != nil {
		return 0, err
	}
	ended := make(chan error, 1)
	var reader sync.WaitGroup
	reader.Go(func() { ended <- stream.RecvMsg(new(atollpb.PublishResponse)) })
	defer func() {
		cancel() // This unblocks the reader.
		reader.Wait()
	}()
	for {
		select {
		case <-p.ready:
		case err := <-ended:
			return sent, err
		case <-ctx.Done():
			return sent, ctx.Err()
		}
		batch := p.takeBatch(time.Now())
		if len(batch) == 0 {
			continue
		}
		err := stream.Send(&atollpb.PublishRequest{
			ClusterId: c.ClusterID(), NodeId: c.NodeID, ToNodeId: p.id, WireVersion: rpc.WireVersion, Messages: batch,
		})
		if err == nil {
			sent++
			p.relay.sent.Add(uint64(len(batch)))
			continue
		}
		if errors.Is(err, io.EOF) { // RecvMsg has the actual error.
			err = <-ended
		}
		p.relay.countDropped(p.id, len(batch), err)
		return sent, err
	}
}
