package replication

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
)

// staging is a full sync in progress. Its files form a new store in a separate directory, which is not served yet.
type staging struct {
	number   uint64
	header   *atollpb.SnapshotHeader // Nil until the first frame has arrived.
	complete bool                    // Whether all files are downloaded and fsynced.
	store    *store.Store            // Opened once the download is complete.
}

const (
	manifestFile   = "snapshot.json"
	fetchSilence   = 30 * time.Second
	manifestFormat = 1
)

// manifest is the content of snapshot.json, which lets a restarted follower resume a full sync.
type manifest struct {
	Format   int             `json:"format"`
	Header   json.RawMessage `json:"header"`
	Complete bool            `json:"complete"`
	Checksum string          `json:"checksum"` // CRC-32C of Complete and Header, in hex.
}

func (m *manifest) checksum() string {
	return fmt.Sprintf("%08x", replog.Checksum(fmt.Appendf(nil, "%t %s", m.Complete, m.Header)))
}

func (f *follower) stagedDir() string { return f.m.disk.StorePath(f.staged.number) }

func (f *follower) pebbleDir() string {
	return store.PebbleDir(f.stagedDir(), f.m.cfg.FS.PathJoin)
}

// closeStaged closes the store that a full sync has downloaded. Its files stay, so that the full sync can resume later.
func (f *follower) closeStaged() {
	if f.staged != nil && f.staged.store != nil {
		if err := f.staged.store.Close(); err != nil {
			f.m.cfg.Logger.Error("close the staged store", "err", err)
		}
		f.staged.store = nil
	}
	f.m.updateStatus(func(s *Status) { s.Syncing = false })
}

func (f *follower) removeStaged() error {
	n := f.staged.number
	f.staged = nil
	return localError(f.m.disk.Remove(n))
}

// resumeFullSync resumes a full sync that an earlier process or an earlier stream left unfinished.
func (f *follower) resumeFullSync() error {
	if f.staged != nil {
		return f.openStaged()
	}
	list, err := f.m.disk.List()
	if err != nil {
		return localError(err)
	}
	for _, n := range list {
		if n <= f.m.number {
			continue
		}
		f.staged = &staging{number: n}
		if err := f.readManifest(); err != nil {
			f.m.cfg.Logger.Warn("starting a full sync anew", "reason", err)
			if err := f.removeStaged(); err != nil {
				return err
			}
			continue
		}
		return f.openStaged()
	}
	return nil
}

// openStaged opens the store that a full sync is downloading, if the download is complete and the store isn't open yet.
func (f *follower) openStaged() error {
	if !f.staged.complete || f.staged.store != nil {
		return nil
	}
	s, err := store.OpenSnapshot(f.m.cfg.Options(f.stagedDir()), f.staged.header.GetToIndex(), f.staged.header.ToSum)
	if err != nil && diskfile.IsNoSpace(err) {
		return fmt.Errorf("open the snapshot: %w", err) // The files are intact. Keep them until there is free space.
	}
	if err != nil {
		// The snapshot can be downloaded again, so discard this copy.
		f.m.cfg.Logger.Error("the snapshot can't be opened; discarding it", "err", err)
		if gone := f.removeStaged(); gone != nil {
			return gone
		}
		return fmt.Errorf("open the snapshot: %s", err.Error()) // Not wrapped, because store.ErrDamage would end the process.
	}
	f.staged.store = s
	f.m.updateStatus(func(s *Status) { s.Syncing = true })
	return nil
}

func (f *follower) readManifest() error {
	b, err := diskfile.Read(f.m.cfg.FS, f.m.cfg.FS.PathJoin(f.stagedDir(), manifestFile))
	if err != nil {
		return err
	}
	f.staged.header, f.staged.complete, err = parseManifest(b)
	return err
}

func parseManifest(b []byte) (h *atollpb.SnapshotHeader, complete bool, err error) {
	var man manifest
	if err := json.Unmarshal(b, &man); err != nil {
		return nil, false, err
	}
	if man.Format != manifestFormat {
		return nil, false, fmt.Errorf("%s has format %d, this program reads format %d", manifestFile, man.Format, manifestFormat)
	}
	if man.Checksum != man.checksum() {
		return nil, false, fmt.Errorf("%s is damaged: its checksum doesn't match", manifestFile)
	}
	h = new(atollpb.SnapshotHeader)
	if err := protojson.Unmarshal(man.Header, h); err != nil {
		return nil, false, err
	}
	return h, man.Complete, nil
}

func (f *follower) writeManifest() error {
	raw, err := protojson.Marshal(f.staged.header)
	if err != nil {
		return err
	}
	var compact bytes.Buffer // The checksum must cover the compact form that json.Marshal writes.
	if err := json.Compact(&compact, raw); err != nil {
		return err
	}
	man := manifest{Format: manifestFormat, Header: compact.Bytes(), Complete: f.staged.complete}
	man.Checksum = man.checksum()
	b, err := json.Marshal(man)
	if err != nil {
		return err
	}
	return spaceOrLocal(diskfile.Write(f.m.cfg.FS, f.m.cfg.FS.PathJoin(f.stagedDir(), manifestFile), b))
}

// downloadSnapshot downloads the primary's snapshot for a full sync, or the part that is still missing. On success it returns
// errAgain, which makes the caller open the log stream at once.
func (f *follower) downloadSnapshot(ctx context.Context, client atollpb.ReplicationClient) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if f.staged == nil {
		f.staged = &staging{number: f.m.number + 1}
	}
	if f.m.current.Load() == nil {
		f.m.setState(atollpb.NodeState_NODE_STATE_SYNCING, "taking a full sync from "+f.primary)
	}
	f.m.updateStatus(func(s *Status) { s.Syncing = true })
	r := &atollpb.SnapshotRequest{ClusterId: f.m.cfg.ClusterID(), NodeId: f.m.cfg.NodeID, ToNodeId: f.primary, WireVersion: rpc.WireVersion}
	if h := f.staged.header; h != nil {
		r.SnapshotId = h.GetSnapshotId()
		for _, file := range h.GetFiles() {
			r.Have = append(r.Have, f.downloadedBytes(file))
		}
	}
	r.Failback = f.m.isFailingBack()
	r.ViewRevision = f.m.cfg.Views.Revision()
	began := f.m.cfg.Now()
	stream, err := client.Snapshot(ctx, r)
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	t := &download{f: f, have: r.GetHave(), silence: time.AfterFunc(fetchSilence, cancel)}
	defer t.silence.Stop()
	err = t.run(stream)
	err = errors.Join(err, t.finishFiles())
	if err != nil {
		f.m.fullSyncs.failed.Add(1)
		return fmt.Errorf("snapshot: %w", err)
	}
	f.staged.complete = true
	if err := f.writeManifest(); err != nil {
		f.staged.complete = false // Opening changes the files, so the manifest must durably say "complete" first.
		return err
	}
	f.m.cfg.Logger.Info("received the snapshot files", "snapshot_id", f.staged.header.GetSnapshotId(),
		"bytes", t.received, "resumed_bytes", t.resumed, "took", f.m.cfg.Now().Sub(began))
	return errAgain
}

func (f *follower) downloadedBytes(file *atollpb.SnapshotFile) uint64 {
	info, err := f.m.cfg.FS.Stat(f.m.cfg.FS.PathJoin(f.pebbleDir(), file.GetName()))
	if err != nil {
		return 0
	}
	return min(uint64(info.Size()), file.GetSize())
}

// download is the state of one stream of snapshot files.
type download struct {
	f        *follower
	have     []uint64
	views    tenant.Assembler
	crcs     []uint32
	file     vfs.File
	index    int    // The position of file in the header's list.
	offset   uint64 // The number of bytes that file has so far.
	received uint64
	resumed  uint64
	silence  *time.Timer // Cancels the stream if no frame arrives for fetchSilence.

	syncs   sync.WaitGroup
	syncMu  sync.Mutex
	syncErr error
}

func (t *download) run(stream grpc.ServerStreamingClient[atollpb.SnapshotFrame]) error {
	for {
		frame, err := stream.Recv()
		if err != nil {
			if errors.Is(err, io.EOF) {
				return fmt.Errorf("%w: the snapshot has no end frame", errWire)
			}
			return err
		}
		t.silence.Reset(fetchSilence)
		switch k := frame.GetKind().(type) {
		case *atollpb.SnapshotFrame_Header:
			err = t.handleHeader(k.Header)
			if err == nil {
				t.silence.Stop()
				err = t.f.m.lost.PrepareFullSync(stream.Context(), k.Header)
				t.silence.Reset(fetchSilence)
			}
		case *atollpb.SnapshotFrame_View:
			err = t.f.m.installView(&t.views, k.View)
		case *atollpb.SnapshotFrame_Chunk:
			err = t.writeChunk(k.Chunk)
		case *atollpb.SnapshotFrame_End:
			return t.verifyFiles(k.End)
		}
		if err != nil {
			return err
		}
	}
}

// handleHeader handles the snapshot's header. If the header doesn't match the partly downloaded snapshot, the download starts
// from scratch.
func (t *download) handleHeader(h *atollpb.SnapshotHeader) error {
	f := t.f
	total, err := checkHeader(h)
	switch {
	case err != nil:
		return err
	case t.crcs != nil:
		return fmt.Errorf("%w: the snapshot has a second header", errWire)
	}
	if !sameSnapshot(f.staged.header, h) {
		if err := f.m.disk.Remove(f.staged.number); err != nil {
			return localError(err)
		}
		if err := f.m.cfg.FS.MkdirAll(f.pebbleDir(), 0o700); err != nil {
			return spaceOrLocal(err)
		}
		if err := diskfile.SyncDir(f.m.cfg.FS, f.m.disk.Path(generation.StoresDir)); err != nil {
			return localError(err)
		}
		f.m.fullSyncs.started.Add(1)
		f.staged.header = h
		t.have = nil
		if err := f.writeManifest(); err != nil {
			return err
		}
	}
	for _, n := range t.have {
		t.resumed += n
	}
	need := total - min(total, t.resumed) + f.m.cfg.Options(f.stagedDir()).ReserveBytes
	if free, enough := f.m.lost.MakeRoomForFullSync(need); !enough {
		return spaceError{free: free, need: need}
	}
	t.crcs = make([]uint32, len(h.GetFiles()))
	t.index = -1
	return nil
}

// sameSnapshot reports whether two headers have the same snapshot id, file names and file sizes.
func sameSnapshot(a, b *atollpb.SnapshotHeader) bool {
	return a != nil && a.GetSnapshotId() == b.GetSnapshotId() &&
		slices.EqualFunc(a.GetFiles(), b.GetFiles(), func(a, b *atollpb.SnapshotFile) bool {
			return a.GetName() == b.GetName() && a.GetSize() == b.GetSize()
		})
}

// checkHeader validates a snapshot's header, and returns the total size of its files in bytes.
func checkHeader(h *atollpb.SnapshotHeader) (total uint64, err error) {
	if h.GetFormat() != snapshotFormat {
		return 0, fmt.Errorf("%w: the snapshot has format %d, this program reads format %d", errWire, h.GetFormat(), snapshotFormat)
	}
	seen := make(map[string]bool, len(h.GetFiles()))
	for _, file := range h.GetFiles() {
		name, size := file.GetName(), file.GetSize()
		if name == "" || strings.ContainsAny(name, "/\\") || name == ".." || name == "." || seen[name] {
			return 0, fmt.Errorf("%w: the snapshot has the invalid file name %q", errWire, name)
		}
		seen[name] = true
		total += size
		if size > math.MaxInt64 || total > math.MaxInt64 {
			return 0, fmt.Errorf("%w: the source sent an invalid size for the full sync's file %q: %d bytes", errWire, name, size)
		}
	}
	return total, nil
}

func (t *download) writeChunk(c *atollpb.FileChunk) error {
	if t.f.staged.header == nil || t.crcs == nil || int(c.GetFile()) >= len(t.crcs) || int(c.GetFile()) < t.index {
		return fmt.Errorf("%w: unexpected chunk of file %d", errWire, c.GetFile())
	}
	if replog.Checksum(c.GetData()) != c.GetCrc() {
		return fmt.Errorf("%w: a chunk's checksum doesn't match", errWire)
	}
	for t.index < int(c.GetFile()) {
		if err := t.nextFile(); err != nil {
			return err
		}
	}
	if c.GetOffset() != t.offset {
		return fmt.Errorf("%w: unexpected chunk at offset %d of file %d, which has %d bytes", errWire, c.GetOffset(), c.GetFile(), t.offset)
	}
	if size := t.f.staged.header.GetFiles()[t.index].GetSize(); uint64(len(c.GetData())) > size-min(size, t.offset) {
		return fmt.Errorf("%w: a chunk extends beyond the %d bytes of file %d", errWire, size, c.GetFile())
	}
	if _, err := t.file.WriteAt(c.GetData(), int64(t.offset)); err != nil {
		return fmt.Errorf("write snapshot file: %w", err)
	}
	t.crcs[t.index] = crc32.Update(t.crcs[t.index], castagnoli, c.GetData())
	t.offset += uint64(len(c.GetData()))
	t.received += uint64(len(c.GetData()))
	return nil
}

// checkFileComplete returns an error if the current file is shorter than the header says.
func (t *download) checkFileComplete() error {
	if t.index < 0 {
		return nil
	}
	if file := t.f.staged.header.GetFiles()[t.index]; t.offset != file.GetSize() {
		return fmt.Errorf("%w: file %s ended after %d of %d bytes", errWire, file.GetName(), t.offset, file.GetSize())
	}
	return nil
}

// nextFile closes the current file and opens the next one. If part of that file was downloaded earlier, nextFile reads the part
// back to compute its checksum.
func (t *download) nextFile() error {
	if err := t.checkFileComplete(); err != nil {
		return err
	}
	t.closeFile()
	t.index++
	info := t.f.staged.header.GetFiles()[t.index]
	path := t.f.m.cfg.FS.PathJoin(t.f.pebbleDir(), info.GetName())
	have := uint64(0)
	if t.index < len(t.have) {
		have = t.have[t.index]
	}
	var err error
	if have == 0 {
		t.file, err = t.f.m.cfg.FS.Create(path, vfs.WriteCategoryUnspecified)
	} else {
		t.file, err = t.f.m.cfg.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	}
	if err != nil {
		return fmt.Errorf("open snapshot file: %w", err)
	}
	t.offset = 0
	for buf := make([]byte, min(have, chunkMax)); t.offset < have; {
		n, err := t.file.ReadAt(buf[:min(uint64(len(buf)), have-t.offset)], int64(t.offset))
		if n == 0 {
			return fmt.Errorf("read back snapshot file: %w", err)
		}
		t.crcs[t.index] = crc32.Update(t.crcs[t.index], castagnoli, buf[:n])
		t.offset += uint64(n)
		t.silence.Reset(fetchSilence)
	}
	return nil
}

// closeFile fsyncs and closes the current file in the background, while the download continues.
func (t *download) closeFile() {
	if t.file == nil {
		return
	}
	file := t.file
	t.file = nil
	t.syncs.Go(func() {
		if err := errors.Join(file.Sync(), file.Close()); err != nil {
			t.syncMu.Lock()
			defer t.syncMu.Unlock()
			t.syncErr = errors.Join(t.syncErr, fmt.Errorf("sync snapshot file: %w", err))
		}
	})
}

// verifyFiles checks every file against the primary's checksum. It removes the first file that differs, so that a retry
// downloads it again.
func (t *download) verifyFiles(e *atollpb.SnapshotEnd) error {
	if t.crcs == nil || len(e.GetFileCrcs()) != len(t.crcs) {
		return fmt.Errorf("%w: unexpected end frame with %d checksums", errWire, len(e.GetFileCrcs()))
	}
	files := t.f.staged.header.GetFiles()
	for t.index < len(files)-1 {
		if err := t.nextFile(); err != nil {
			return err
		}
	}
	if err := t.checkFileComplete(); err != nil {
		return err
	}
	for i, file := range files {
		if e.GetFileCrcs()[i] != t.crcs[i] {
			err := fmt.Errorf("%w: file %s differs from the source's", errWire, file.GetName())
			return errors.Join(err, t.f.m.cfg.FS.Remove(t.f.m.cfg.FS.PathJoin(t.f.pebbleDir(), file.GetName())))
		}
	}
	return nil
}

func (t *download) finishFiles() error {
	t.closeFile()
	t.syncs.Wait()
	if t.syncErr != nil {
		return localError(t.syncErr)
	}
	if t.crcs == nil {
		return nil
	}
	return localError(diskfile.SyncDir(t.f.m.cfg.FS, t.f.pebbleDir()))
}
