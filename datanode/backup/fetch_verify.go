package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// fetchedFile marks a directory that Fetch hasn't finished. A later Fetch verifies its files and keeps the intact ones.
const fetchedFile = "FETCHING"

// Fetch downloads a backup's files into dir, and verifies each against the manifest. dir must exist, and must be empty
// or left over from an interrupted Fetch of the same backup. It can't be opened as a store until Fetch has returned
// nil. The error is ErrKey, *Damaged, or an error of the storage or the disk.
func (r *Repo) Fetch(ctx context.Context, b Backup, dir string, p *Progress) (*Manifest, error) {
	m, err := r.Manifest(ctx, b)
	if err != nil {
		return nil, err
	}
	m.dropMetaSnapshot()
	mark := filepath.Join(dir, fetchedFile)
	entries, err := r.Machine.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	used := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !machine.IsSystemEntry(e.Name()) })
	if data, err := r.Machine.ReadFile(mark); used && (err != nil || string(data) != b.Name) {
		return nil, fmt.Errorf("%s contains other files: give an empty directory", dir)
	}
	if err := atomicfile.WriteOn(r.Machine, mark, []byte(b.Name)); err != nil {
		return nil, err
	}
	p.setTotals(m)
	var last *File
	for i := range m.Files {
		if m.Files[i].Name == saveFile {
			last = &m.Files[i]
			continue
		}
		if err := r.fetch(ctx, &m.Files[i], dir, p); err != nil {
			return nil, err
		}
	}
	if last == nil {
		return nil, &Damaged{b.object, "has no " + saveFile}
	}
	if err := r.fetch(ctx, last, dir, p); err != nil {
		return nil, err
	}
	if err := r.Machine.Remove(mark); err != nil {
		return nil, err
	}
	return m, atomicfile.SyncDirOn(r.Machine, dir)
}

// ReadFile returns one file of a backup, after verifying it against the manifest. Its errors are those of Fetch.
func (r *Repo) ReadFile(ctx context.Context, b Backup, name string) ([]byte, error) {
	m, err := r.Manifest(ctx, b)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(m.Files, func(f File) bool { return f.Name == name })
	if i < 0 {
		return nil, &Damaged{b.object, "has no " + name}
	}
	var data memoryFile
	err = r.downloadAndVerify(ctx, &m.Files[i], func() (io.WriteCloser, error) {
		data.Reset()
		return &data, nil
	})
	return data.Bytes(), err
}

// memoryFile collects a download in memory.
type memoryFile struct{ bytes.Buffer }

func (*memoryFile) Close() error { return nil }

// saveFile is the metadata file that marks a snapshot directory as complete, so it is written last.
const saveFile = "save.json"

// fetch downloads one file, unless an intact copy exists.
func (r *Repo) fetch(ctx context.Context, f *File, dir string, p *Progress) error {
	path := filepath.Join(dir, filepath.FromSlash(f.Name))
	defer p.FilesDone.Add(1)
	if info, err := r.Machine.Stat(path); err == nil && info.Size() == f.Size {
		if sum, err := sumOf(ctx, fileContent(r.Machine, path)); err == nil && sum == f.SHA256 {
			p.Total.Add(-f.Size)
			return nil
		}
	}
	if err := makeDirs(r.Machine, dir, 0o700, filepath.Dir(path)); err != nil {
		return err
	}
	if err := r.downloadAndVerify(ctx, f, p.newMeter().wrapWriter(func() (io.WriteCloser, error) { return createSynced(r.Machine, path+".tmp") })); err != nil {
		return errors.Join(err, r.Machine.RemoveAll(path+".tmp"))
	}
	p.Bytes.Add(f.Size)
	if err := r.Machine.Rename(path+".tmp", path); err != nil {
		return err
	}
	return atomicfile.SyncDirOn(r.Machine, filepath.Dir(path))
}

// syncedFile is fsynced when it is closed.
type syncedFile struct{ machine.File }

func createSynced(m machine.Machine, path string) (io.WriteCloser, error) {
	f, err := m.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	return syncedFile{f}, err
}

func (f syncedFile) Close() error { return errors.Join(f.Sync(), f.File.Close()) }

// downloadAndVerify downloads an object into the writer that open returns, and verifies its size and checksum.
func (r *Repo) downloadAndVerify(ctx context.Context, f *File, open func() (io.WriteCloser, error)) error {
	if f.Size == 0 {
		out, err := open()
		if err != nil {
			return err
		}
		return out.Close()
	}
	err := r.withObjectReader(ctx, f.Object, func(in io.Reader) (err error) {
		out, err := open()
		if err != nil {
			return err
		}
		h := sha256.New()
		n, err := io.Copy(io.MultiWriter(out, h), in)
		if err = errors.Join(err, out.Close()); err != nil {
			return err
		}
		if n != f.Size {
			return &Damaged{f.Object, fmt.Sprintf("has %d bytes, but had %d when it was stored", n, f.Size)}
		}
		if hex.EncodeToString(h.Sum(nil)) != f.SHA256 {
			return &Damaged{f.Object, "doesn't match its checksum"}
		}
		return nil
	})
	if errors.Is(err, ErrNotFound) {
		return &Damaged{f.Object, "is missing"}
	}
	return err
}

type nowhere struct{ io.Writer }

func (nowhere) Close() error { return nil }

func discard() (io.WriteCloser, error) { return nowhere{io.Discard}, nil }

// Verify downloads all objects of a backup, and the log up to the next backup, and returns the damaged objects. It
// flags damaged sstables in the storage, so that the next backup uploads them again.
func (r *Repo) Verify(ctx context.Context, b Backup, p *Progress) (damaged []*Damaged, err error) {
	if err := r.checkOwner(ctx); err != nil {
		return nil, err
	}
	m, err := r.Manifest(ctx, b)
	if d, ok := errors.AsType[*Damaged](err); ok {
		return []*Damaged{d}, nil
	}
	if err != nil {
		return nil, err
	}
	p.setTotals(m)
	for i := range m.Files {
		err := r.downloadAndVerify(ctx, &m.Files[i], p.newMeter().wrapWriter(discard))
		if d, ok := errors.AsType[*Damaged](err); ok {
			damaged = append(damaged, d)
		} else if err != nil {
			return damaged, errors.Join(err, r.markDamaged(ctx, damaged))
		}
		p.FilesDone.Add(1)
		p.Bytes.Add(m.Files[i].Size)
	}
	if err := r.markDamaged(ctx, damaged); err != nil {
		return damaged, err
	}
	inLog, err := r.verifyLogAfter(ctx, m)
	return append(damaged, inLog...), err
}

// verifyLogAfter checks the archived log between a backup and the next one. A gap in the log only counts as damage after
// the newest backup, because a node that has to skip entries makes a new backup at once.
func (r *Repo) verifyLogAfter(ctx context.Context, m *Manifest) ([]*Damaged, error) {
	list, err := r.List(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(list, func(b Backup) bool { return b.Made.UnixMilli() > m.MadeMs }); i >= 0 {
		return r.verifyLog(ctx, m, list[i].Made.UnixMilli())
	}
	damaged, err := r.verifyLog(ctx, m, 0)
	if err != nil {
		return damaged, err
	}
	spans, err := r.LogSpans(ctx)
	for _, gap := range gapsAfter(spans, m.Index, m.MadeMs) {
		damaged = append(damaged, &Damaged{entriesDir, fmt.Sprintf("lacks the entries %d to %d", gap.First, gap.Last)})
	}
	return damaged, err
}

// verifyLog downloads and checks the archived log and views from the backup m up to untilMS (Unix
// milliseconds). An untilMS of 0 means up to the end.
func (r *Repo) verifyLog(ctx context.Context, m *Manifest, untilMS int64) (damaged []*Damaged, err error) {
	note := func(err error) error {
		if d, ok := errors.AsType[*Damaged](err); ok {
			damaged = append(damaged, d)
			return nil
		}
		if errors.Is(err, ErrNotFound) { // pruned since it was listed
			return nil
		}
		return err
	}
	untilMS = cmp.Or(untilMS, math.MaxInt64)
	parts, err := r.listLogParts(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range authoritativeParts(parts) {
		if p.last <= m.Index || p.from > untilMS {
			continue
		}
		err := r.withObjectReader(ctx, p.object, func(in io.Reader) error { return readPart(in, p.object, func([]byte) error { return nil }) })
		if err := note(err); err != nil {
			return damaged, err
		}
	}
	list, err := r.ListMetadataSeries(ctx, m.MadeMs)
	for _, s := range list {
		if s.StartMS > untilMS {
			break
		}
		for _, object := range s.Objects {
			_, err := r.ReadMetadata(ctx, object)
			if err := note(err); err != nil {
				return damaged, err
			}
		}
		err = errors.Join(err, note(s.Missing))
	}
	return damaged, err
}

// markDamaged stores a marker object for each damaged sstable. The sstable itself is retained, because most of its rows may
// still be readable and may exist nowhere else.
func (r *Repo) markDamaged(ctx context.Context, damaged []*Damaged) error {
	for _, d := range damaged {
		if !strings.HasPrefix(d.Object, tablesDir) { // Only sstables need markers: every backup verifies the other objects.
			continue
		}
		if _, err := r.write(ctx, damagedDir+d.Object, int64(len(d.What)), content([]byte(d.What))); err != nil {
			return fmt.Errorf("mark an sstable in the backup as damaged: %w", err)
		}
	}
	return nil
}
