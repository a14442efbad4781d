package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/atolldb/atoll/rpc/group"
)

// A replica applies only committed entries, but a full sync brings whatever the primary had applied. The node must not show those rows
// until the group has committed them (guarantee P4), nor testify that it has (P14). The log can't tell after a restart, because its stored
// commit index covers everything that was applied. So the last entry of such a sync is stored in the generation's directory, before
// CURRENT names it. The file is removed when a primary reports that entry as committed, or when this node leads and hides it as any new
// primary does.
const (
	uncommittedFile       = "uncommitted.json"
	uncommittedFileFormat = 1
)

type uncommittedNote struct {
	Format   int    `json:"format"`
	Index    uint64 `json:"index"`
	Checksum string `json:"checksum"` // CRC-32C in hex of the note with this field empty.
}

// uncommittedSync marks a store whose entries up to index may not be committed. It is immutable.
type uncommittedSync struct {
	generation uint64
	index      uint64
	reason     string // For BlockedReason.
}

func newUncommittedSync(generation, index uint64) *uncommittedSync {
	return &uncommittedSync{generation: generation, index: index, reason: group.NoteUncommittedSync}
}

func (m *Member) uncommittedPath(generation uint64) string {
	return m.cfg.FS.PathJoin(m.disk.StorePath(generation), uncommittedFile)
}

// storeUncommitted durably records a staged generation's mark. A nil mark removes that of an earlier attempt.
func (m *Member) storeUncommitted(generation uint64, mark *uncommittedSync) error {
	if mark == nil {
		return m.removeUncommitted(generation)
	}
	if !feature.UncommittedSync.EnabledAt(m.cfg.Views.Current().FormatVersion()) {
		return nil
	}
	note := uncommittedNote{Format: uncommittedFileFormat, Index: mark.index}
	if err := atomicfile.Seal(&note, &note.Checksum); err != nil {
		return err
	}
	b, err := json.Marshal(note)
	if err != nil {
		return err
	}
	return diskfile.Write(m.cfg.FS, m.uncommittedPath(generation), b)
}

func (m *Member) removeUncommitted(generation uint64) error {
	err := m.cfg.FS.Remove(m.uncommittedPath(generation))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return diskfile.SyncDir(m.cfg.FS, m.disk.StorePath(generation))
}

// loadUncommitted restores the mark of the current store s. If the file is damaged, all applied entries count as uncommitted.
func (m *Member) loadUncommitted(s *store.Store) error {
	b, err := diskfile.Read(m.cfg.FS, m.uncommittedPath(m.number))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", uncommittedFile, err)
	}
	var note uncommittedNote
	whole := json.Unmarshal(b, &note) == nil && atomicfile.Sealed(&note, &note.Checksum)
	if whole && note.Format != uncommittedFileFormat {
		return fmt.Errorf("%w: %s has format %d, this program reads format %d", store.ErrFormat, uncommittedFile, note.Format, uncommittedFileFormat)
	}
	if !whole {
		note.Index = s.Applied().Index
	}
	m.uncommitted.Store(newUncommittedSync(m.number, note.Index))
	return nil
}

// clearUncommitted removes the current store's mark, if the entries up to index include all that it covers.
func (m *Member) clearUncommitted(index uint64) {
	mark := m.uncommitted.Load()
	if mark == nil || index < mark.index || !m.uncommitted.CompareAndSwap(mark, nil) {
		return
	}
	if err := m.removeUncommitted(mark.generation); err != nil {
		m.cfg.Logger.Warn("can't record that the full sync is committed, so after a restart this node will wait for a primary", "err", err)
	}
}
