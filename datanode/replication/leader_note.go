package replication

import (
	"encoding/json"
	"fmt"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/group"
)

// leaderFile has what a primary's next process on the same boot has to know: group.Note. It is beside primary.json, which is of groups without a record.
const (
	leaderFile   = "lead.json"
	leaderFormat = 1
)

type sealedLeaderNote struct {
	Format   int             `json:"format"`
	Note     json.RawMessage `json:"note"`
	Checksum string          `json:"checksum"` // CRC-32C of the note in hex
}

func (m *Member) writeLeaderNote(n group.Note) error {
	raw, err := json.Marshal(n)
	if err != nil {
		return err
	}
	b, err := json.Marshal(sealedLeaderNote{leaderFormat, raw, fmt.Sprintf("%08x", replog.Checksum(raw))})
	if err != nil {
		return err
	}
	if err := diskfile.Write(m.cfg.FS, m.disk.Path(leaderFile), b); err != nil { // no reason to end: it isn't acted upon, and tried again
		return fmt.Errorf("note whom the primary waits for: %w", err)
	}
	return nil
}

// readLeaderNote returns no note where there is none, or a broken one: then the primary waits for whom it knows, and opens as late as a new one.
func (m *Member) readLeaderNote() (n group.Note, err error) {
	b, err := diskfile.Read(m.cfg.FS, m.disk.Path(leaderFile))
	if err != nil {
		return n, nil
	}
	var sealed sealedLeaderNote
	if json.Unmarshal(b, &sealed) != nil {
		return n, nil
	}
	if sealed.Format > leaderFormat {
		return n, fmt.Errorf("%w: %s has format %d, this program reads format %d", store.ErrFormat, leaderFile, sealed.Format, leaderFormat)
	}
	if fmt.Sprintf("%08x", replog.Checksum(sealed.Note)) != sealed.Checksum || json.Unmarshal(sealed.Note, &n) != nil {
		return group.Note{}, nil
	}
	return n, nil
}
