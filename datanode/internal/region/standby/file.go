package standby

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// FileName is the name of the table's file in the data directory.
const FileName = "standbys.json"

const fileFormat = 1

type sealedState struct {
	Format   int             `json:"format"`
	State    json.RawMessage `json:"state"`
	Checksum uint32          `json:"checksum"` // CRC-32C of State.
}

// File stores a Table in a data directory. It is not safe for concurrent use.
type File struct {
	FS  vfs.FS
	Dir string

	stored []byte // The state in the file, or nil if there is none.
}

// Load fills the table from the file, if that exists. After an error the table is unchanged.
func (f *File) Load(t *Table) error {
	content, err := diskfile.Read(f.FS, f.FS.PathJoin(f.Dir, FileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", FileName, err)
	}
	var sealed sealedState
	if err := json.Unmarshal(content, &sealed); err != nil {
		return fmt.Errorf("parse %s: %w", FileName, err)
	}
	if sealed.Format != fileFormat {
		return fmt.Errorf("%s has format %d, this program reads format %d", FileName, sealed.Format, fileFormat)
	}
	if replog.Checksum(sealed.State) != sealed.Checksum {
		return fmt.Errorf("the checksum of %s doesn't match", FileName)
	}
	var loaded state
	if err := json.Unmarshal(sealed.State, &loaded); err != nil {
		return fmt.Errorf("parse %s: %w", FileName, err)
	}
	f.stored = sealed.State
	t.mu.Lock()
	defer t.mu.Unlock()
	t.state = loaded
	return nil
}

// Save writes the table if it has changed. A group that has never spanned regions gets no file.
func (f *File) Save(t *Table) error {
	if f.stored == nil && !t.InUse() {
		return nil
	}
	t.mu.Lock()
	encoded, err := json.Marshal(t.state)
	t.mu.Unlock()
	if err != nil || bytes.Equal(encoded, f.stored) {
		return err
	}
	content, err := json.Marshal(sealedState{fileFormat, encoded, replog.Checksum(encoded)})
	if err != nil {
		return err
	}
	if err := diskfile.Write(f.FS, f.FS.PathJoin(f.Dir, FileName), content); err != nil {
		return fmt.Errorf("write %s: %w", FileName, err)
	}
	f.stored = encoded
	return nil
}
