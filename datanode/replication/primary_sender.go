package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// sender is the primary's end of one log stream. Its goroutine shares the stream with the committer (primary_direct_send.go).
type sender struct {
	stream    followStream
	transport grpc.ServerStream // What stream wraps, for the committer. If it is nil, the committer never sends.
	store     *store.Store
	follower  *followerState
	pin       *replog.Pin
	appended  chan struct{} // Signals an entry that the committer has not sent.

	mu          sync.Mutex // Held while sending, and guards the fields below.
	reader      *replog.Reader
	next        uint64
	view        uint64 // The revision of the last view that was sent.
	buf         []byte
	comparison  *comparison // The last comparison whose request was sent.
	sentAt      time.Time   // When the last chunk was sent.
	beatAt      time.Time   // When the last periodic heartbeat was sent.
	sentCommit  uint64      // The last commit index that was sent.
	lastBarrier uint64      // The highest index of a read barrier that was sent.
	failed      bool        // Sending has failed, perhaps in the middle of an entry.
}

func newSender(stream followStream, s *store.Store, k *followerState, pin *replog.Pin, next uint64) (*sender, error) {
	reader, err := s.Log().NewReader(next)
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "read the log: %v", err)
	}
	f := &sender{stream: stream, store: s, follower: k, pin: pin, appended: make(chan struct{}, 1), reader: reader, next: next}
	if typed, ok := stream.(*grpc.GenericServerStream[atollpb.SinkMessage, atollpb.SourceMessage]); ok {
		f.transport = typed.ServerStream
	}
	return f, nil
}

// streamLog sends what the committer doesn't, until the stream fails or this node is demoted.
func (m *Member) streamLog(ctx context.Context, f *sender) error {
	f.updateStandby(m)
	defer m.source.addSender(f)()
	beat := time.NewTicker(heartbeatEvery)
	defer beat.Stop()
	late := time.NewTimer(commitLate)
	defer late.Stop()
	for {
		var sentCommit uint64
		err := f.withStream(func() error {
			err := m.sendPending(ctx, f)
			sentCommit = f.sentCommit
			return err
		})
		if err != nil {
			return err
		}
		// Log chunks carry the commit index. If no chunk follows within commitLate, a heartbeat carries it.
		committed := f.store.Log().CommitAdvanced(sentCommit)
		select {
		case <-committed:
			committed = nil
			late.Reset(commitLate)
		default:
			late.Stop()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-f.follower.demoted:
			return errDemoted
		case <-f.appended:
			m.pacing.collectEntries(ctx, f)
		case <-f.follower.barriers.queued:
		case <-committed:
		case <-late.C:
			err = f.withStream(func() error { return f.sendCommitIndex(m, sentCommit) })
		case <-beat.C:
			if limit := m.cfg.TimeoutScale.Scale(silenceMax); f.follower.sinceLastHeard(m.cfg.Now()) > limit {
				return status.Errorf(codes.DeadlineExceeded, "the follower has not responded for %s", limit)
			}
			err = f.withStream(func() error { return f.sendViewAndHeartbeat(m) })
		}
		if err != nil {
			return err
		}
	}
}

// withStream calls send, and keeps the committer off the stream meanwhile. After a failure, the committer never uses the stream again.
func (f *sender) withStream(send func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := send()
	f.failed = err != nil
	return err
}

// sendPending sends the entries and read barriers that the follower lacks.
func (m *Member) sendPending(ctx context.Context, f *sender) error {
	select {
	case <-f.appended:
	default:
	}
	barriers := f.follower.takeUnsentBarriers() // Their entries are in the log by now, and so are sent first.
	if err := m.sendRemainingEntries(ctx, f); err != nil {
		return err
	}
	return f.sendBarriers(m, barriers)
}

// sendCommitIndex sends the commit index, unless a chunk has carried one beyond outdated.
func (f *sender) sendCommitIndex(m *Member, outdated uint64) error {
	if f.sentCommit > outdated {
		return nil
	}
	return f.sendHeartbeat(m, &atollpb.SourceHeartbeat{})
}

// sendRemainingEntries sends all entries from f.next to the end of the log.
func (m *Member) sendRemainingEntries(ctx context.Context, f *sender) error {
	for {
		select {
		case <-f.follower.demoted:
			return errDemoted
		default:
		}
		eof := false
		for len(f.buf) < chunkMax {
			body, err := f.reader.Next()
			if err == nil || errors.Is(err, io.EOF) {
				// Check for a checksum request after Next, so that the request is sent before any later entry.
				if err := f.sendComparison(m); err != nil {
					return err
				}
			}
			if errors.Is(err, io.EOF) {
				eof = true
				break
			}
			if err != nil {
				f.store.RecoverFromUnreadableEntry(ctx, f.next, err)
				return status.Errorf(codes.FailedPrecondition, "read the log: %v", err)
			}
			if err := f.sendView(m, replog.BodyMinRevision(body)); err != nil {
				return err
			}
			f.buf = appendWire(f.buf, body)
			f.next++
		}
		if err := f.sendLog(m); err != nil {
			return err
		}
		f.pin.Advance(min(f.next-1, f.acked()))
		if eof {
			return nil
		}
		// A standby behind a narrow link may not reach the end for a long time, and still needs views and its lag.
		if f.follower.standby.Load() && time.Since(f.beatAt) >= heartbeatEvery {
			if err := f.sendViewAndHeartbeat(m); err != nil {
				return err
			}
		}
	}
}

func (f *sender) acked() uint64 {
	f.follower.mu.Lock()
	defer f.follower.mu.Unlock()
	return f.follower.ack.GetWrittenIndex()
}

func (f *sender) sendLog(m *Member) error {
	if len(f.buf) == 0 {
		return nil
	}
	asked, needsSync := m.beginLeaseRequest()
	st := f.store.Log().State()
	f.sentCommit = st.Committed
	for data := f.buf; len(data) > 0; {
		n := min(len(data), chunkMax)
		chunk := &atollpb.LogChunk{Data: data[:n], CommitIndex: st.Committed, LastIndex: st.Last, Asked: asked, Sync: needsSync}
		if err := f.stream.Send(&atollpb.SourceMessage{Kind: &atollpb.SourceMessage_Log{Log: chunk}}); err != nil {
			return err
		}
		data = data[n:]
	}
	f.sentAt = time.Now()
	f.buf = f.buf[:0]
	if cap(f.buf) > 4*chunkMax {
		f.buf = nil
	}
	return nil
}

// sendView sends this node's view if the follower's is older than revision need. A follower that can't reach the
// metadata service can thus still apply the entries that need the view.
func (f *sender) sendView(m *Member, need uint64) error {
	have := max(f.view, f.follower.viewRevision())
	if need <= have {
		return nil
	}
	if err := f.sendLog(m); err != nil { // Send the buffered entries first, to keep the stream in order.
		return err
	}
	for _, c := range m.cfg.Views.ChangesSince(have) {
		for frame := range c.Frames() {
			if err := f.stream.Send(&atollpb.SourceMessage{Kind: &atollpb.SourceMessage_View{View: frame}}); err != nil {
				return err
			}
		}
		f.view = c.Revision
	}
	if f.view < need {
		return fmt.Errorf("the entry needs metadata revision %d, but this node has revision %d", need, f.view)
	}
	return nil
}

// sendViewAndHeartbeat sends a heartbeat, which lists the primary and its connected replicas. It first sends the current view if
// the follower lacks it, because the follower may be cut off from the metadata service.
func (f *sender) sendViewAndHeartbeat(m *Member) error {
	if err := f.sendView(m, m.cfg.Views.Revision()); err != nil {
		return err
	}
	f.beatAt = time.Now()
	f.updateStandby(m)
	h := &atollpb.SourceHeartbeat{Roster: m.Roster()}
	m.addProgress(h)
	return f.sendHeartbeat(m, h)
}

func (f *sender) sendHeartbeat(m *Member, h *atollpb.SourceHeartbeat) error {
	h.Asked, _ = m.beginLeaseRequest()
	st := f.store.Log().State()
	f.sentCommit = st.Committed
	h.CommitIndex = st.Committed
	h.LastIndex = st.Last
	h.Epoch = f.store.Applied().Epoch
	h.ViewRevision = m.cfg.Views.Revision()
	return f.stream.Send(&atollpb.SourceMessage{Kind: &atollpb.SourceMessage_Heartbeat{Heartbeat: h}})
}
