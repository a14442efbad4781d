package consensus

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/atolldb/atoll/rpc/ident"
)

const (
	identityFile   = "identity.json"
	identityFormat = 1
)

// identity records which node and cluster a metadata directory belongs to.
type identity struct {
	Format int    `json:"format"`
	NodeID string `json:"node_id"`
	// Incarnation is a random id that is created with the directory. The cluster records it, and can thus tell a wiped
	// directory from the original.
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id"` // empty until a joining node knows it
	Joined      bool   `json:"joined"`     // the node joins a cluster and must never bootstrap one
	Voters      int    `json:"voters"`     // last known number of voters; only used to choose timeouts
	// LineageID identifies the lineage of this Raft log. It changes when the metadata is restored from a backup, and is
	// empty until the node has learned it.
	LineageID string `json:"metadata_history_id,omitempty"`
	Checksum  string `json:"checksum"` // CRC-32C in hex of the record with an empty checksum
}

// Begun reports whether dir belongs to a metadata node that has ever been part of a cluster. It also returns true if
// the identity file is unreadable or damaged.
func Begun(dir string) bool {
	data, err := os.ReadFile(filepath.Join(dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	id, e := parseIdentity(data)
	return err != nil || e != nil || id.ClusterID != ""
}

// openIdentity reads the directory's identity file, or creates it in a new directory.
func openIdentity(c *Config) (identity, error) {
	path := filepath.Join(c.Dir, identityFile)
	data, err := c.Machine.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := ident.Check(c.NodeID); err != nil {
			return identity{}, fmt.Errorf("node id %q %w", c.NodeID, err)
		}
		id := identity{Format: identityFormat, NodeID: c.NodeID, Incarnation: newID(), Joined: len(c.Join) > 0}
		if !id.Joined {
			id.ClusterID = newID()
		}
		return id, id.save(c.Machine, c.Dir)
	}
	if err != nil {
		return identity{}, fmt.Errorf("read metadata identity: %w", err)
	}
	id, err := parseIdentity(data)
	if err != nil {
		return identity{}, fmt.Errorf("read metadata identity %s: %w", path, err)
	}
	if id.Incarnation == "" {
		return identity{}, fmt.Errorf("metadata identity file %s is damaged: its incarnation field is empty", path)
	}
	if id.NodeID != c.NodeID {
		return identity{}, fmt.Errorf("metadata directory %s belongs to node %q, not to %q: %w", c.Dir, id.NodeID, c.NodeID, ErrForeign)
	}
	return id, nil
}

func parseIdentity(data []byte) (identity, error) {
	var id identity
	if err := json.Unmarshal(data, &id); err != nil {
		return identity{}, fmt.Errorf("%w: %w", ErrDamage, err)
	}
	if id.Format != identityFormat { // checked first, since another format may use another checksum
		return identity{}, fmt.Errorf("%w: format %d, this version knows format %d", ErrFormat, id.Format, identityFormat)
	}
	if !atomicfile.Sealed(&id, &id.Checksum) {
		return identity{}, fmt.Errorf("%w: its checksum doesn't match", ErrDamage)
	}
	return id, nil
}

func (id identity) save(m machine.Machine, dir string) error {
	if err := atomicfile.WriteSealedOn(m, filepath.Join(dir, identityFile), &id, &id.Checksum); err != nil {
		return fmt.Errorf("write metadata identity: %w", err)
	}
	return nil
}

// newID returns 128 random bits in hex.
func newID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
