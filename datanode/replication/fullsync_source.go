package replication

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// checkpoint is a frozen copy of the store that followers download in a full sync. Several followers can share it. When
// none has read it for Config.SnapshotIdle, it is deleted and its pin on the log is released.
type checkpoint struct {
	header  *atollpb.SnapshotHeader
	history string // The history id of the checkpoint's last entry.
	dir     string
	pin     *replog.Pin
	store   *store.Store
	made    time.Time
	once    sync.Once

	// Guarded by source.mu.
	readers int
	idle    time.Time // When the last reader finished.
}

const (
	shareFor = 5 * time.Second // A follower that arrives within this time of a checkpoint's creation shares it.
	// An older checkpoint is dropped even if it has readers. The size of the pinned log is bounded separately.
	checkpointMaxAge = 24 * time.Hour
	quietMax         = 64 << 20 // Bytes that a resumed upload may skip before it sends a keepalive frame.
	snapshotFormat   = 1
)

func (c *checkpoint) drop(m *Member) {
	c.once.Do(func() {
		c.pin.Release()
		if err := m.cfg.FS.RemoveAll(c.dir); err != nil {
			m.cfg.Logger.Error("remove checkpoint", "dir", c.dir, "err", err)
		}
	})
}

// runMaintenance drops idle and expired checkpoints until ctx ends. On a full disk it drops all checkpoints, because they hold
// on to sstables that compactions have replaced. It also triggers the periodic upkeep of the writes that were preserved
// after a failover.
func (o *source) runMaintenance(ctx context.Context) {
	for range retry.Ticks(ctx, time.Second) {
		now := o.m.cfg.Now()
		s := o.m.current.Load()
		short := s != nil && s.DiskFull() && !s.DiskOutlook().FullEarly
		nearlyFull := s != nil && s.DiskOutlook().NearlyFull
		o.m.lost.RunMaintenance(now, false)
		var list []*checkpoint
		o.mu.Lock()
		for id, c := range o.checkpoints {
			if short {
				o.m.cfg.Logger.Warn("dropped the checkpoint of a full sync: disk space is low", "snapshot_id", id, "readers", c.readers)
			}
			unused := c.readers == 0 && (nearlyFull || now.Sub(c.idle) > o.m.cfg.SnapshotIdle)
			if short || unused || now.Sub(c.made) > checkpointMaxAge {
				list = append(list, c)
				delete(o.checkpoints, id)
			}
		}
		o.mu.Unlock()
		for _, c := range list {
			c.drop(o.m)
		}
	}
}

// openCheckpoint returns the checkpoint with the given id, or else a recent checkpoint that can be shared, or else a new one. The
// caller must release it.
func (o *source) openCheckpoint(ctx context.Context, s *store.Store, id string) (*checkpoint, error) {
	if c := o.shareCheckpoint(s, id); c != nil {
		return c, nil
	}
	select { // Make one checkpoint at a time. The callers that wait here can then share it.
	case o.making <- struct{}{}:
		defer func() { <-o.making }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if c := o.shareCheckpoint(s, id); c != nil {
		return c, nil
	}
	if s.DiskFull() {
		return nil, fmt.Errorf("%w: no checkpoint was made for the full sync, because it would prevent the deletion of obsolete files", store.ErrDiskFull)
	}
	c, err := o.m.makeCheckpoint(ctx, s)
	if err != nil {
		return nil, err
	}
	o.mu.Lock()
	closed := o.closed
	if !closed {
		o.checkpoints[c.header.GetSnapshotId()] = c
		c.readers++
	}
	o.mu.Unlock()
	if closed {
		c.drop(o.m)
		return nil, status.Error(codes.Unavailable, "this node is shutting down")
	}
	return c, nil
}

// shareCheckpoint adds a reader to an existing checkpoint, or returns nil. It skips a checkpoint that the current log doesn't
// continue, which happens if the primary has started over or dropped an unreadable segment. A follower that downloaded
// such a checkpoint would be refused, and would then download the same checkpoint again.
func (o *source) shareCheckpoint(s *store.Store, id string) *checkpoint {
	served, first := s.Applied().History, s.Log().State().First
	serves := func(c *checkpoint) bool {
		return c != nil && c.store == s && c.history == served && c.header.GetFrom().GetIndex()+1 >= first
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.checkpoints[id]
	if !serves(c) {
		c = nil
		for _, other := range o.checkpoints {
			if serves(other) && o.m.cfg.Now().Sub(other.made) < shareFor {
				c = other
			}
		}
	}
	if c == nil {
		return nil
	}
	c.readers++
	return c
}

func (o *source) releaseCheckpoint(c *checkpoint) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c.readers--
	c.idle = o.m.cfg.Now()
}

func (m *Member) makeCheckpoint(ctx context.Context, s *store.Store) (*checkpoint, error) {
	id := rand.Text()
	dir := m.disk.Path(generation.CheckpointsDir, id)
	began := m.cfg.Now()
	cp, err := s.Checkpoint(ctx, dir)
	if err != nil {
		return nil, errors.Join(err, m.cfg.FS.RemoveAll(dir))
	}
	c := &checkpoint{history: cp.History, dir: dir, pin: cp.Pin, store: s, made: m.cfg.Now()}
	c.header = &atollpb.SnapshotHeader{
		SnapshotId: id, ToIndex: cp.To, Epoch: s.Applied().Epoch, MinRevision: s.Applied().MinRevision, Format: snapshotFormat,
		From: &atollpb.Position{HistoryId: cp.From.History, Epoch: cp.From.Epoch, Index: cp.From.Index},
	}
	c.header.ToSum = lost.EntryChecksum(ctx, s, cp.To)
	names, err := m.cfg.FS.List(dir)
	total := uint64(0)
	slices.Sort(names)
	for _, name := range names {
		info, statErr := m.cfg.FS.Stat(m.cfg.FS.PathJoin(dir, name))
		err = errors.Join(err, statErr)
		if err != nil {
			break
		}
		c.header.Files = append(c.header.Files, &atollpb.SnapshotFile{Name: name, Size: uint64(info.Size())})
		total += uint64(info.Size())
	}
	if err != nil {
		c.drop(m)
		return nil, fmt.Errorf("list checkpoint: %w", err)
	}
	m.cfg.Logger.Info("made a checkpoint", "snapshot_id", id, "from", cp.From.Index, "to", cp.To, "files", len(names),
		"bytes", total, "min_revision", c.header.GetMinRevision(), "took", m.cfg.Now().Sub(began))
	return c, nil
}

type snapshotStream = grpc.ServerStreamingServer[atollpb.SnapshotFrame]

// ServeSnapshot streams a checkpoint to a follower for a full sync. It sends the header, this node's view if the follower's
// is older, the parts of the files that the follower lacks, and finally the checksum of each complete file.
func (m *Member) ServeSnapshot(r *atollpb.SnapshotRequest, stream snapshotStream) error {
	s, demoted, err := m.source.servingStore(r.GetClusterId(), r.GetToNodeId(), r.GetWireVersion())
	if err != nil {
		return err
	}
	if err := s.FirstCorruption(); err != nil { // A checkpoint would copy the damage to the follower.
		return status.Errorf(codes.FailedPrecondition, "this node's data is damaged: %v", err)
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	go func() { // The deferred cancel ends this goroutine.
		select {
		case <-demoted:
			cancel(errDemoted)
		case <-ctx.Done():
		}
	}()
	if r.GetFailback() {
		release, err := m.source.awaitFailbackTurn(ctx, stream)
		if err != nil {
			return err
		}
		defer release()
	}
	c, err := m.source.openCheckpoint(ctx, s, r.GetSnapshotId())
	if err != nil {
		return status.Errorf(codes.Unavailable, "make a checkpoint: %v", err)
	}
	defer m.source.releaseCheckpoint(c)
	if err := stream.Send(&atollpb.SnapshotFrame{Kind: &atollpb.SnapshotFrame_Header{Header: c.header}}); err != nil {
		return err
	}
	for _, change := range m.cfg.Views.ChangesSince(r.GetViewRevision()) {
		for f := range change.Frames() {
			if err := stream.Send(&atollpb.SnapshotFrame{Kind: &atollpb.SnapshotFrame_View{View: f}}); err != nil {
				return err
			}
		}
	}
	have := r.GetHave()
	if c.header.GetSnapshotId() != r.GetSnapshotId() {
		have = nil
	}
	end := &atollpb.SnapshotEnd{}
	u := &upload{fs: m.cfg.FS, stream: stream, checkpoint: c, limiter: newLimiter(m.cfg.BytesPerSecond)}
	for i, f := range c.header.GetFiles() {
		from := uint64(0)
		if i < len(have) {
			from = min(have[i], f.GetSize())
		}
		crc, err := u.sendFile(ctx, uint32(i), from)
		if err != nil {
			return err
		}
		end.FileCrcs = append(end.FileCrcs, crc)
	}
	return stream.Send(&atollpb.SnapshotFrame{Kind: &atollpb.SnapshotFrame_End{End: end}})
}

// upload sends the files of a checkpoint to one follower.
type upload struct {
	fs         vfs.FS
	stream     snapshotStream
	checkpoint *checkpoint
	limiter    *rate.Limiter
	quiet      int // Bytes that were read and skipped since the last frame.
}

// newLimiter returns a limiter of bytes per second; 0 means no limit. It starts empty. Its burst lets a stream make up
// for a stall of up to a second.
func newLimiter(perSecond int64) *rate.Limiter {
	if perSecond <= 0 {
		return rate.NewLimiter(rate.Inf, 0)
	}
	l := rate.NewLimiter(rate.Limit(perSecond), int(max(perSecond, chunkMax)))
	l.AllowN(time.Now(), l.Burst())
	return l
}

// sendFile sends file i, starting at offset from. It reads the whole file, in order to return its checksum.
func (u *upload) sendFile(ctx context.Context, i uint32, from uint64) (crc uint32, err error) {
	c, stream := u.checkpoint, u.stream
	file, err := u.fs.Open(u.fs.PathJoin(c.dir, c.header.GetFiles()[i].GetName()), vfs.SequentialReadsOption)
	if err != nil {
		return 0, status.Errorf(codes.Aborted, "open checkpoint file: %v", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	buf := make([]byte, min(chunkMax, c.header.GetFiles()[i].GetSize()+1))
	for offset := uint64(0); ; {
		n, err := io.ReadFull(file, buf)
		if n == 0 && errors.Is(err, io.EOF) {
			return crc, nil
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
			return 0, status.Errorf(codes.Aborted, "read checkpoint file: %v", err)
		}
		data := buf[:n]
		crc = crc32.Update(crc, castagnoli, data)
		if skip := min(from-min(from, offset), uint64(n)); skip < uint64(n) {
			chunk := &atollpb.FileChunk{File: i, Offset: offset + skip, Data: data[skip:], Crc: replog.Checksum(data[skip:])}
			if err := stream.Send(&atollpb.SnapshotFrame{Kind: &atollpb.SnapshotFrame_Chunk{Chunk: chunk}}); err != nil {
				return 0, err
			}
			if err := u.limiter.WaitN(ctx, n); err != nil {
				return 0, cmp.Or(context.Cause(ctx), err)
			}
			u.quiet = 0
		} else {
			u.quiet += n
		}
		if u.quiet > quietMax {
			if err := stream.Send(&atollpb.SnapshotFrame{}); err != nil { // An empty frame keeps the follower from timing out.
				return 0, err
			}
			u.quiet = 0
		}
		offset += uint64(n)
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
