package membership

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"google.golang.org/protobuf/encoding/protojson"
)

// record is the content of identity.json. The file is replaced atomically.
type record struct {
	Format      int             `json:"format"`
	NodeID      string          `json:"node_id"`
	Incarnation string          `json:"incarnation"` // Changes whenever the data directory starts out empty.
	ClusterID   string          `json:"cluster_id,omitempty"`
	HasData     bool            `json:"has_data,omitempty"`
	Joined      json.RawMessage `json:"joined,omitempty"`    // The last JoinResponse.
	Removed     bool            `json:"removed,omitempty"`   // The cluster has refused the node since that join.
	Successor   []byte          `json:"successor,omitempty"` // The claim (atollpb.HistoryClaim) of a promotion that has replaced the view.
	Checksum    string          `json:"checksum"`            // CRC-32C in hex, computed with this field empty.
}

const identityFormat = 1

// IdentityFile is the name of an identity's file in the data directory.
const IdentityFile = "identity.json"

var (
	errFormat   = errors.New("the data node's identity has an unknown format")
	errIdentity = errors.New("the data node's identity is damaged")
	errCluster  = errors.New("the data directory belongs to another cluster")
)

// Identity is what a node stores about itself: its ID, its disk's incarnation, and its cluster. It is safe for
// concurrent use.
type Identity struct {
	machine machine.Machine
	dir     string

	mu      sync.Mutex // Guards the file and record. The node id and the incarnation never change, and need no lock.
	record  record
	cluster atomic.Pointer[string]
	joined  atomic.Pointer[atollpb.JoinResponse]
}

// OpenIdentity reads the identity in a data directory, or creates it at the first start.
func OpenIdentity(dir, nodeID string) (*Identity, error) {
	return OpenIdentityOn(machine.Machine{}, dir, nodeID)
}

// OpenIdentityOn is OpenIdentity on the machine m.
func OpenIdentityOn(m machine.Machine, dir, nodeID string) (*Identity, error) {
	path := filepath.Join(dir, IdentityFile)
	var r record
	b, err := m.ReadFile(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		r = record{Format: identityFormat, NodeID: nodeID, Incarnation: NewIncarnation()}
		if err := r.save(m, dir); err != nil {
			return nil, err
		}
	case err != nil:
		return nil, fmt.Errorf("read the node's identity: %w", err)
	default:
		if r, err = parseRecord(b); err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
	}
	if r.NodeID != nodeID {
		return nil, fmt.Errorf("node id: %s belongs to node %s, not %s: set that node id or omit the setting, or use another data directory", path, r.NodeID, nodeID)
	}
	i := &Identity{machine: m, dir: dir, record: r}
	i.updateLockFreeCopies()
	return i, nil
}

// CreateIdentity writes the identity of a node that already has a cluster's data but hasn't joined the cluster yet.
func CreateIdentity(dir, nodeID, incarnation, clusterID string) error {
	return CreateIdentityOn(machine.Machine{}, dir, nodeID, incarnation, clusterID)
}

// CreateIdentityOn is CreateIdentity on the machine m.
func CreateIdentityOn(m machine.Machine, dir, nodeID, incarnation, clusterID string) error {
	r := record{Format: identityFormat, NodeID: nodeID, Incarnation: incarnation, ClusterID: clusterID, HasData: true}
	return r.save(m, dir)
}

// ReadIdentity returns the node ID in a data directory, and whether the node has recorded that it has data. It modifies
// nothing. The error is os.ErrNotExist if there is no identity.
func ReadIdentity(dir string) (nodeID string, hasData bool, err error) {
	b, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if err != nil {
		return "", false, err
	}
	r, err := parseRecord(b)
	return r.NodeID, r.HasData, err
}

// NewIncarnation returns a random ID for a new or wiped data directory.
func NewIncarnation() string { return strings.ToLower(rand.Text()[:16]) }

// NodeID returns the node's id.
func (i *Identity) NodeID() string { return i.record.NodeID }

// Incarnation returns the ID that distinguishes this data directory from earlier ones with the same node ID.
func (i *Identity) Incarnation() string { return i.record.Incarnation }

// ClusterID is empty before the node has joined.
func (i *Identity) ClusterID() string { return *i.cluster.Load() }

// LastJoin returns the response to the node's last successful join, or an empty response. The caller must not modify it.
func (i *Identity) LastJoin() *atollpb.JoinResponse { return i.joined.Load() }

// HasData reports whether the disk holds a store.
func (i *Identity) HasData() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.record.HasData
}

// RecordHasData durably records that the data directory has a store. If the store is missing later, that is treated as
// damage and not as a first start.
func (i *Identity) RecordHasData() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.record.HasData {
		return nil
	}
	i.record.HasData = true
	return i.record.save(i.machine, i.dir)
}

// RecordJoined durably records the response to a join, so that the node can start while the metadata service is down.
func (i *Identity) RecordJoined(r *atollpb.JoinResponse) error {
	raw, err := protojson.Marshal(r)
	if err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.record.ClusterID != "" && i.record.ClusterID != r.GetClusterId() {
		return fmt.Errorf("%w: it belongs to cluster %s, not to %s", errCluster, i.record.ClusterID, r.GetClusterId())
	}
	i.record.ClusterID, i.record.Joined, i.record.Removed = r.GetClusterId(), raw, false
	if err := i.record.save(i.machine, i.dir); err != nil {
		return err
	}
	i.updateLockFreeCopies()
	return nil
}

// Removed reports whether RecordRemoved was called since the node last joined.
func (i *Identity) Removed() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.record.Removed
}

// RecordRemoved durably records that the node was removed from the cluster.
func (i *Identity) RecordRemoved() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.record.Removed = true
	return i.record.save(i.machine, i.dir)
}

// updateLockFreeCopies updates the copies of the record that are read without the mutex.
func (i *Identity) updateLockFreeCopies() {
	cluster, joined := i.record.ClusterID, new(atollpb.JoinResponse)
	if len(i.record.Joined) > 0 && protojson.Unmarshal(i.record.Joined, joined) != nil {
		joined = new(atollpb.JoinResponse) // The next join replaces it.
	}
	i.cluster.Store(&cluster)
	i.joined.Store(joined)
}

func parseRecord(b []byte) (record, error) {
	var r record
	if err := json.Unmarshal(b, &r); err != nil {
		return record{}, fmt.Errorf("%w: %w", errIdentity, err)
	}
	if r.Format != identityFormat { // Checked first, because another format may compute the checksum differently.
		return record{}, fmt.Errorf("%w: format %d, this program reads format %d", errFormat, r.Format, identityFormat)
	}
	if !atomicfile.Sealed(&r, &r.Checksum) {
		return record{}, fmt.Errorf("%w: its checksum doesn't match", errIdentity)
	}
	return r, nil
}

func (r *record) save(m machine.Machine, dir string) error {
	if err := atomicfile.WriteSealedOn(m, filepath.Join(dir, IdentityFile), r, &r.Checksum); err != nil {
		return fmt.Errorf("write the node's identity: %w", err)
	}
	return nil
}
