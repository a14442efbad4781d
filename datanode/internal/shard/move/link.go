package move

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	connectTimeout = 5 * time.Second // For the target to answer the first frame.
	// resumeTimeout bounds the attempts to replace a broken stream. With the 15 s that keepalives take to notice a silent
	// peer, it stays below the minute after which the metadata leader aborts a move without progress.
	resumeTimeout = 40 * time.Second

	// The source retains at most this much that its targets haven't acknowledged, and one more batch for each. The number of
	// batches on one link also keeps the unread acknowledgements within gRPC's flow-control window.
	windowBytesMax   = 2 << 20
	windowBatchesMax = 256
)

// link carries a sender's frames to one target's primary, over one stream after the other.
//
// A batch carries changes to counters, so the target must write each exactly once. When a stream breaks, the source
// can't know which batches have arrived. It therefore numbers them, and retains each until the target acknowledges it.
// On a new stream the target first stops writing for the old one, and then names the last batch that it has written.
// Both numbers exist only in memory, so a process that has restarted can't resume.
type link struct {
	source *sender
	target uint32            // The group, which in a split may be the source's own.
	shard  placement.ShardID // The shard that the target writes.
	// resumable is false if the target may run an earlier release, which doesn't acknowledge batches.
	resumable bool

	stream      atollpb.Transfer_MoveClient
	acked, sent uint64   // The numbers of the last batch that the target has written, and of the last one on this stream.
	window      [][]byte // The batches after acked.
	windowBytes int
}

// connect opens the first stream, and waits until the target has begun an empty copy.
func (l *link) connect(ctx context.Context) error {
	defer l.source.startDeadline(connectTimeout, fmt.Sprintf("the primary of group %d didn't answer", l.target)).Stop()
	l.resumable = feature.MoveResume.EnabledAt(l.source.primary.view.FormatVersion())
	return targetError(l.handshake(ctx, false))
}

// handshake opens a stream, and learns which batches the target has.
func (l *link) handshake(ctx context.Context, resume bool) error {
	v, cfg := l.source.primary.view, &l.source.worker.cfg
	node := v.Node(v.Group(l.target).GetPrimary())
	if node == nil {
		return fmt.Errorf("group %d has no primary", l.target)
	}
	conn, err := cfg.Conn(node.GetClusterAddr())
	if err != nil {
		return fmt.Errorf("connect to node %s: %w", node.GetId(), err)
	}
	if l.stream, err = atollpb.NewTransferClient(conn).Move(ctx, grpc.WaitForReady(true)); err != nil {
		return err
	}
	if err := l.send(&atollpb.MoveFrame{Kind: &atollpb.MoveFrame_Hello{Hello: &atollpb.MoveHello{
		ClusterId: cfg.ClusterID(), ToNodeId: node.GetId(), WireVersion: rpc.WireVersion, MetadataHistoryId: l.source.lineageID,
		NamespaceId: uint64(l.shard), MoveId: l.source.move, Resumable: l.resumable, Resume: resume,
	}}}); err != nil {
		return err
	}
	err = l.readAck()
	l.sent = l.acked
	return err
}

// sendBatch sends a batch, which it may retain. It blocks while the window is full.
func (l *link) sendBatch(ctx context.Context, batch []byte) error {
	if !l.resumable {
		return targetError(l.send(&atollpb.MoveFrame{Kind: &atollpb.MoveFrame_Batch{Batch: batch}}))
	}
	l.window, l.windowBytes = append(l.window, batch), l.windowBytes+len(batch)
	return l.withResume(ctx, func() (err error) {
		for err == nil && (l.windowBytes > windowBytesMax/len(l.source.links) || len(l.window) > windowBatchesMax) {
			err = l.readAck()
		}
		return err
	})
}

// sendAndAwaitAck sends a frame that isn't a batch, and waits for its acknowledgement. The frame is repeated on a new stream.
func (l *link) sendAndAwaitAck(ctx context.Context, f *atollpb.MoveFrame) error {
	return l.withResume(ctx, func() error {
		err := l.send(f)
		for due := len(l.window) + 1; err == nil && due > 0; due-- {
			err = l.readAck()
		}
		return err
	})
}

// withResume sends the batches that the stream hasn't carried yet, and calls step. If the stream breaks, it does both again
// on a new one.
func (l *link) withResume(ctx context.Context, step func() error) error {
	for {
		var err error
		for err == nil && l.sent < l.acked+uint64(len(l.window)) {
			l.sent++
			err = l.send(&atollpb.MoveFrame{Kind: &atollpb.MoveFrame_Batch{Batch: l.window[l.sent-l.acked-1]}, BatchNumber: l.sent})
		}
		if err == nil {
			err = step()
		}
		if !broken(err) || !l.resumable || l.source.sealed {
			return targetError(err)
		}
		if err := l.resume(ctx, err); err != nil {
			return targetError(err)
		}
	}
}

// broken reports whether an error means that the stream was lost. The target's own errors have other codes.
func broken(err error) bool { return status.Code(err) == codes.Unavailable }

// resume replaces a stream that has ended with the error cause.
func (l *link) resume(ctx context.Context, cause error) (err error) {
	defer l.source.startDeadline(resumeTimeout, fmt.Sprintf("the connection to the primary of group %d broke, and was not restored", l.target)).Stop()
	l.source.log.Warn("the connection to the target of a move broke; reconnecting", "err", cause)
	l.source.withLock(func() { l.source.disconnectedAt = time.Now() })
	defer l.source.withLock(func() { l.source.disconnectedAt = time.Time{} })
	err = cause
	for backoff := (retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}); broken(err) && backoff.Wait(ctx); {
		err = l.handshake(ctx, true)
	}
	if err == nil {
		l.source.log.Info("resumed the copy of a namespace", "batches_written", l.acked)
	}
	return err
}

// readAck waits for the next acknowledgement, and releases the batches that it covers.
func (l *link) readAck() error {
	ack, err := l.stream.Recv()
	if err != nil {
		return err
	}
	written := ack.GetBatchesWritten()
	if last := l.acked + uint64(len(l.window)); written < l.acked || written > last {
		return fmt.Errorf("the target reports %d written batches, but %d to %d were expected", written, l.acked, last)
	}
	for ; l.acked < written; l.acked++ {
		l.windowBytes -= len(l.window[0])
		l.window[0], l.window = nil, l.window[1:]
	}
	return nil
}

func (l *link) send(f *atollpb.MoveFrame) error {
	err := l.stream.Send(f)
	if errors.Is(err, io.EOF) { // The stream has ended, and only Recv says why, after the unread acknowledgements.
		for err = nil; err == nil; {
			_, err = l.stream.Recv()
		}
	}
	return err
}

func targetError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the primary of the target group reported an error: %s", status.Convert(err).Message())
}
