package save

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A save has pebble/ and log/, which are a store, view.base of package tenant, and save.json, which lists them.
const (
	manifestFile = "save.json"
	saveFormat   = 2 // as the log's segments: it holds some
)

var (
	// ErrNotASave says that a directory is no save, or one of another format.
	ErrNotASave = errors.New("not a save that can be used")
	// ErrDamage says that a save is not what was saved.
	ErrDamage = errors.New("the save is damaged")
)

// saveDirs are the directories that a save's files are in.
func saveDirs() []string { return []string{"", "log", "pebble"} }

// manifest says what a save holds.
type manifest struct {
	Format      int         `json:"format"`
	NodeID      string      `json:"node_id"`
	ClusterID   string      `json:"cluster_id"`
	MadeMs      int64       `json:"made_ms"` // Unix milliseconds
	History     string      `json:"history_id"`
	Epoch       uint64      `json:"epoch"`
	From        uint64      `json:"from_index"` // what the tables hold at least
	To          uint64      `json:"to_index"`   // what the log goes up to
	MinRevision uint64      `json:"min_revision"`
	View        uint64      `json:"view_revision"`
	Floor       uint64      `json:"floor,omitempty"` // of a save that was brought up to a later moment: the highest revision that its entries name
	Files       []savedFile `json:"files"`
	Checksum    string      `json:"checksum"` // CRC-32C in hex of the record with an empty checksum
}

type savedFile struct {
	Dir  string `json:"dir,omitempty"`
	Name string `json:"name"`
	Size int64  `json:"size"`
	CRC  string `json:"crc,omitempty"` // CRC-32C in hex; of all but tables
}

func (f savedFile) path(fs vfs.FS, dir string) string { return fs.PathJoin(dir, f.Dir, f.Name) }

// seal sets the checksum, and returns the file's content.
func (m *manifest) seal() ([]byte, error) {
	if err := atomicfile.Seal(m, &m.Checksum); err != nil {
		return nil, err
	}
	return json.Marshal(m)
}

func parseManifest(b []byte) (*manifest, error) {
	m := new(manifest)
	if err := json.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamage, err)
	}
	if m.Format != saveFormat { // before the checksum, which another format may make otherwise
		return nil, fmt.Errorf("%w: it has format %d, and this program reads format %d: use the version that made it", ErrNotASave, m.Format, saveFormat)
	}
	if want, err := m.seal(); err != nil || !bytes.Equal(b, want) {
		return nil, fmt.Errorf("%w: the checksum doesn't match", ErrDamage)
	}
	for _, f := range m.Files {
		if f.Name == "" || f.Name == "." || f.Name == ".." || strings.ContainsAny(f.Name, `/\`) || !isSaveDir(f.Dir) {
			return nil, fmt.Errorf("%w: it lists the file %q", ErrDamage, f.Dir+"/"+f.Name)
		}
	}
	return m, nil
}

func isSaveDir(name string) bool {
	return slices.Contains(saveDirs(), name)
}

// fileChecksum returns the CRC-32C of a file in hex.
func fileChecksum(fs vfs.FS, path string) (string, error) {
	f, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return "", err
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	_, err = io.Copy(sum, f)
	return fmt.Sprintf("%08x", sum.Sum32()), errors.Join(err, f.Close())
}

// Saved is a save that somebody may begin from. It is only read.
type Saved struct {
	fs   vfs.FS
	dir  string
	man  *manifest
	view *tenant.View

	unknown *[]uint64 // set by Verify; a pointer keeps Saved comparable
}

// Open reads a save, but for its tables and entries, which Verify does. Errors are ErrNotASave and
// ErrDamage, which name the file, and the filesystem's.
func Open(fs vfs.FS, dir string) (*Saved, error) {
	path := fs.PathJoin(dir, manifestFile)
	b, err := diskfile.Read(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: there is no %s: give a directory that BGSAVE or backup fetch has made, unchanged, or a place that has backups", ErrNotASave, path)
	}
	if err != nil {
		return nil, err
	}
	s := &Saved{fs: fs, dir: dir}
	if s.man, err = parseManifest(b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, f := range s.man.Files {
		if err := s.check(f); err != nil {
			return nil, fmt.Errorf("%s: %w", f.path(fs, dir), err)
		}
	}
	if s.view, err = tenant.ReadView(fs, dir); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", dir, ErrDamage, err)
	}
	if s.view == nil || s.view.Revision() != s.man.View || s.view.Revision() < s.man.MinRevision {
		return nil, fmt.Errorf("%s: %w: its view isn't the one that was saved", dir, ErrDamage)
	}
	return s, nil
}

func (s *Saved) check(f savedFile) error {
	path := f.path(s.fs, s.dir)
	info, err := s.fs.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: the file is missing", ErrDamage)
	}
	if err != nil {
		return err
	}
	if info.Size() != f.Size {
		return fmt.Errorf("%w: the file has %d bytes, and had %d", ErrDamage, info.Size(), f.Size)
	}
	if isTable(f.Name) {
		return nil
	}
	if sum, err := fileChecksum(s.fs, path); err != nil {
		return err
	} else if sum != f.CRC {
		return fmt.Errorf("%w: the file's checksum doesn't match", ErrDamage)
	}
	return nil
}

// View returns the view that was saved.
func (s *Saved) View() *tenant.View { return s.view }

// History is that of the save's rows.
func (s *Saved) History() string { return s.man.History }

// Floor is at or above every revision in the save.
func (s *Saved) Floor() uint64 { return max(s.man.View, s.man.MinRevision, s.man.Epoch, s.man.Floor) }

// Verify reads every block of the tables, every entry and every row, and recounts, as the check of a stopped node does. An
// error names the first file that isn't what was saved.
func (s *Saved) Verify(ctx context.Context, options func(dir string) store.Options, row func(store.Row) error) error {
	var found []replog.Finding
	check := store.Check{Row: row, Say: func(f replog.Finding) { found = append(found, f) }}
	for n := range s.view.AllNamespaces() {
		check.Namespaces = append(check.Namespaces, n.ID)
	}
	got, err := store.Verify(ctx, options(s.dir), check)
	if err != nil {
		return err
	}
	if len(found) > 0 {
		f := found[0]
		if i := slices.IndexFunc(found, s.concernsFile); i >= 0 { // says more than what follows from it
			f = found[i]
		}
		return fmt.Errorf("%s: %w: %s (and %d more findings)", f.File, ErrDamage, f.What, len(found)-1)
	}
	if at := got.Applied; at.Index != s.man.To || at.History != s.man.History || at.Epoch != s.man.Epoch {
		return fmt.Errorf("%s: %w: it goes up to entry %d of epoch %d, and went up to %d of %d", s.dir, ErrDamage, at.Index, at.Epoch, s.man.To, s.man.Epoch)
	}
	s.unknown = new(slices.DeleteFunc(got.Namespaces, func(id uint64) bool { return s.view.Namespace(id) != nil }))
	return nil
}

// Unknown returns the ids of the namespaces whose rows Verify has found, and which the view doesn't have, ascending.
func (s *Saved) Unknown() []uint64 {
	if s.unknown == nil {
		return nil
	}
	return *s.unknown
}

// concernsFile says whether a finding is of one of the save's files.
func (s *Saved) concernsFile(found replog.Finding) bool {
	return slices.ContainsFunc(s.man.Files, func(f savedFile) bool { return f.path(s.fs, s.dir) == found.File })
}

// linkOrCopy links a file, and copies it where that can't be: into another filesystem, or from another user's files. The
// save may have been copied here by a program that doesn't fsync.
func linkOrCopy(fs vfs.FS, from, to string) error {
	if err := fs.Link(from, to); oserror.IsExist(err) {
		return err
	} else if err != nil {
		return vfs.Copy(fs, from, to)
	}
	f, err := fs.OpenReadWrite(to, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Install makes the save's rows those of a node whose directory is dir, which exists and is empty. Tables never change,
// so they are linked where that can be; the rest is copied.
func (s *Saved) Install(ctx context.Context, dir string) error {
	d := generation.Dir{FS: s.fs, Root: dir}
	const first = 1
	if _, err := s.fs.Stat(d.Path(generation.StoresDir)); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("install the save: %s holds a store already, %w", dir, oserror.ErrExist)
	}
	for _, sub := range saveDirs() {
		if err := s.fs.MkdirAll(s.fs.PathJoin(d.Generation(first), sub), 0o700); err != nil {
			return fmt.Errorf("install the save: %w", err)
		}
	}
	for _, f := range s.man.Files {
		if f.Dir == "" {
			continue
		}
		from, to := f.path(s.fs, s.dir), f.path(s.fs, d.Generation(first))
		copied := vfs.Copy // which fsyncs
		if isTable(f.Name) {
			copied = linkOrCopy
		}
		if err := errors.Join(ctx.Err(), copied(s.fs, from, to)); err != nil {
			return fmt.Errorf("install the save: %s: %w", from, err)
		}
	}
	for _, made := range [...]string{
		d.Path(generation.StoresDir, "1", "log"), d.Path(generation.StoresDir, "1", "pebble"), d.Generation(first), d.Path(generation.StoresDir), dir,
	} {
		if err := diskfile.SyncDir(s.fs, made); err != nil {
			return fmt.Errorf("install the save: %w", err)
		}
	}
	return d.SetCurrent(first)
}
