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
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A save consists of a store (pebble/ and log/), the metadata view (view.base, written by package tenant), and the
// manifest save.json, which lists the other files.
const (
	manifestFile = "save.json"
	saveFormat   = 2 // Follows the format of the log segments, since a save contains some.
)

var (
	// ErrNotASave means that a directory is not a save, or is a save in another format.
	ErrNotASave = errors.New("not a usable save")
	// ErrDamage means that a save's files are missing or corrupt.
	ErrDamage = errors.New("the save is damaged")
)

// saveDirs returns the subdirectories that hold a save's files; "" is the save's own directory.
func saveDirs() []string { return []string{"", "log", "pebble"} }

// manifest is the content of save.json.
type manifest struct {
	Format      int    `json:"format"`
	NodeID      string `json:"node_id"`
	ClusterID   string `json:"cluster_id"`
	MadeMs      int64  `json:"made_ms"` // When the save was made, in Unix milliseconds.
	History     string `json:"history_id"`
	Epoch       uint64 `json:"epoch"`
	From        uint64 `json:"from_index"` // The sstables contain at least the entries up to this index.
	To          uint64 `json:"to_index"`   // The last index in the save's log.
	MinRevision uint64 `json:"min_revision"`
	View        uint64 `json:"view_revision"`
	// Set by Advance: the highest revision that the save or its replayed entries refer to.
	Floor    uint64      `json:"floor,omitempty"`
	Files    []savedFile `json:"files"`
	Checksum string      `json:"checksum"` // CRC-32C in hex of the manifest with this field empty.
}

type savedFile struct {
	Dir  string `json:"dir,omitempty"`
	Name string `json:"name"`
	Size int64  `json:"size"`
	CRC  string `json:"crc,omitempty"` // CRC-32C in hex. Empty for sstables, which have block checksums.
}

func (f savedFile) path(fs vfs.FS, dir string) string { return fs.PathJoin(dir, f.Dir, f.Name) }

// encodeWithChecksum sets the checksum, and returns the file's content.
func (m *manifest) encodeWithChecksum() ([]byte, error) {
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
	if m.Format != saveFormat { // Check the format first, because another format may compute its checksum differently.
		return nil, fmt.Errorf("%w: it has format %d, and this program reads format %d: use the version that made it", ErrNotASave, m.Format, saveFormat)
	}
	if want, err := m.encodeWithChecksum(); err != nil || !bytes.Equal(b, want) {
		return nil, fmt.Errorf("%w: the checksum doesn't match", ErrDamage)
	}
	for _, f := range m.Files {
		if f.Name == "" || f.Name == "." || f.Name == ".." || strings.ContainsAny(f.Name, `/\`) || !isSaveDir(f.Dir) {
			return nil, fmt.Errorf("%w: its manifest lists the invalid file %q", ErrDamage, f.Dir+"/"+f.Name)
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

// Saved is an opened save. Its methods never modify the save's files.
type Saved struct {
	fs   vfs.FS
	dir  string
	man  *manifest
	view *tenant.View

	// Set by Verify. They are pointers so that Saved stays comparable.
	unknown *[]uint64
	copies  *map[uint64]placement.Copy
}

// Open opens the save in dir. It checks the manifest, the view, all file sizes, and the checksums of all files except
// the sstables; Verify checks the contents of sstables and log entries. Errors are ErrNotASave or ErrDamage with the
// file's name, or come from the file system.
func Open(fs vfs.FS, dir string) (*Saved, error) {
	path := fs.PathJoin(dir, manifestFile)
	b, err := diskfile.Read(fs, path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: there is no %s: give an unmodified directory created by BGSAVE or atoll backup fetch, or a backup destination that contains backups", ErrNotASave, path)
	}
	if err != nil {
		return nil, err
	}
	s := &Saved{fs: fs, dir: dir}
	if s.man, err = parseManifest(b); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, f := range s.man.Files {
		if err := s.verifyFile(f); err != nil {
			return nil, fmt.Errorf("%s: %w", f.path(fs, dir), err)
		}
	}
	if s.view, err = tenant.ReadView(fs, dir); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", dir, ErrDamage, err)
	}
	if s.view == nil || s.view.Revision() != s.man.View || s.view.Revision() < s.man.MinRevision {
		return nil, fmt.Errorf("%s: %w: its copy of the metadata doesn't match the manifest", dir, ErrDamage)
	}
	return s, nil
}

func (s *Saved) verifyFile(f savedFile) error {
	path := f.path(s.fs, s.dir)
	info, err := s.fs.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%w: the file is missing", ErrDamage)
	}
	if err != nil {
		return err
	}
	if info.Size() != f.Size {
		return fmt.Errorf("%w: the file has %d bytes, but the manifest says %d", ErrDamage, info.Size(), f.Size)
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

// HistoryID returns the id of the saved data's log history, which is like a Redis replication id.
func (s *Saved) HistoryID() string { return s.man.History }

// RevisionUpperBound returns an upper bound of the metadata revisions and epochs that occur in the save.
func (s *Saved) RevisionUpperBound() uint64 {
	return max(s.man.View, s.man.MinRevision, s.man.Epoch, s.man.Floor)
}

// Verify reads every sstable block, log entry and row, and recomputes the counters, like the check of a stopped node.
// It returns ErrDamage with the name of the first damaged file.
func (s *Saved) Verify(ctx context.Context, options func(dir string) store.Options, row func(store.Row) error) error {
	var found []replog.Finding
	check := store.Check{Namespaces: s.view.ShardIDs(), Slots: s.view.SlotsOf, Row: row, Say: func(f replog.Finding) { found = append(found, f) }}
	got, err := store.Verify(ctx, options(s.dir), check)
	if err != nil {
		return err
	}
	if len(found) > 0 {
		f := found[0]
		// Prefer a finding about a file, since the others are usually its consequences.
		if i := slices.IndexFunc(found, s.concernsFile); i >= 0 {
			f = found[i]
		}
		return fmt.Errorf("%s: %w: %s (and %d more findings)", f.File, ErrDamage, f.What, len(found)-1)
	}
	if at := got.Applied; at.Index != s.man.To || at.History != s.man.History || at.Epoch != s.man.Epoch {
		return fmt.Errorf("%s: %w: it ends at entry %d of epoch %d, but its manifest says entry %d of epoch %d", s.dir, ErrDamage, at.Index, at.Epoch, s.man.To, s.man.Epoch)
	}
	s.copies = &got.Copies
	s.unknown = new(slices.DeleteFunc(got.Namespaces, func(id uint64) bool {
		_, n := s.view.Shard(placement.ShardID(id))
		return n != nil
	}))
	return nil
}

// UnknownNamespaces returns the ids of the namespaces that have rows in the save but are missing from its view, ascending. It
// returns nil before Verify has succeeded.
func (s *Saved) UnknownNamespaces() []uint64 {
	if s.unknown == nil {
		return nil
	}
	return *s.unknown
}

// NamespaceCopyState returns the state of a namespace's rows in the save. Verify must have succeeded.
func (s *Saved) NamespaceCopyState(namespace uint64) placement.Copy { return (*s.copies)[namespace] }

// concernsFile reports whether a finding is about one of the files in the manifest.
func (s *Saved) concernsFile(found replog.Finding) bool {
	return slices.ContainsFunc(s.man.Files, func(f savedFile) bool { return f.path(s.fs, s.dir) == found.File })
}

// linkOrCopy hard-links a file, or copies it if linking fails, as it does across file systems or for another user's
// files. It fsyncs a linked file too, because the program that copied the save here may not have.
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

// Install copies the save into the data directory dir as its first store. dir must exist and be empty. Sstables are
// immutable, so they are hard-linked if possible.
func (s *Saved) Install(ctx context.Context, dir string) error {
	d := generation.Dir{FS: s.fs, Root: dir}
	const first = 1
	if _, err := s.fs.Stat(d.Path(generation.StoresDir)); !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("install the save: %s already holds a store, %w", dir, oserror.ErrExist)
	}
	if err := s.copyStore(ctx, d.StorePath(first), linkOrCopy); err != nil {
		return fmt.Errorf("install the save: %w", err)
	}
	for _, made := range [...]string{
		d.Path(generation.StoresDir, "1", "log"), d.Path(generation.StoresDir, "1", "pebble"), d.StorePath(first), d.Path(generation.StoresDir), dir,
	} {
		if err := diskfile.SyncDir(s.fs, made); err != nil {
			return fmt.Errorf("install the save: %w", err)
		}
	}
	return d.SetCurrent(first)
}

// copyStore puts the files of the save's store into dir. It passes the sstables to link, and copies and fsyncs the other
// files. It doesn't fsync the directories.
func (s *Saved) copyStore(ctx context.Context, dir string, link func(fs vfs.FS, from, to string) error) error {
	for _, sub := range saveDirs() {
		if err := s.fs.MkdirAll(s.fs.PathJoin(dir, sub), 0o700); err != nil {
			return err
		}
	}
	for _, f := range s.man.Files {
		if f.Dir == "" {
			continue
		}
		from, put := f.path(s.fs, s.dir), vfs.Copy
		if isTable(f.Name) {
			put = link
		}
		err := ctx.Err()
		if err == nil {
			err = put(s.fs, from, f.path(s.fs, dir))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", from, err)
		}
	}
	return nil
}
