package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/group"
)

// leaderFile stores the state (group.Note) that a primary needs to continue its epoch after a process restart without a
// reboot. Legacy groups, which have no in-sync set, use primary.json instead.
const (
	leaderFile   = "lead.json"
	leaderFormat = 1
)

type sealedLeaderNote struct {
	Format   int             `json:"format"`
	Note     json.RawMessage `json:"note"`
	Checksum string          `json:"checksum"` // CRC-32C of Note, in hex.
}

func (m *Member) writeLeaderState(n group.Note) error {
	raw, err := json.Marshal(n)
	if err != nil {
		return err
	}
	b, err := json.Marshal(sealedLeaderNote{leaderFormat, raw, fmt.Sprintf("%08x", replog.Checksum(raw))})
	if err != nil {
		return err
	}
	// Not fatal: the caller doesn't act on the new state, and retries.
	if err := diskfile.Write(m.cfg.FS, m.disk.Path(leaderFile), b); err != nil {
		return fmt.Errorf("write the leader state file: %w", err)
	}
	return nil
}

// readLeaderState reads the state that the primary persisted for a restart. It returns the zero Note if the file is
// missing or damaged. The primary then waits only for the in-sync set in the metadata, and delays serving as a new
// primary does.
func (m *Member) readLeaderState() (n group.Note, err error) {
	b, err := diskfile.Read(m.cfg.FS, m.disk.Path(leaderFile))
	if errors.Is(err, os.ErrNotExist) {
		return n, nil
	}
	if err != nil { // The file may say that the log can't be trusted.
		return n, fmt.Errorf("read the leader state file: %w", err)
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
