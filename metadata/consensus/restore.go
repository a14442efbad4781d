package consensus

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// restoreTerm is the Raft term of the initial snapshot of a node that was restored from a backup.
const restoreTerm = 1

// graceMin is the minimum time for which a deleted namespace can still be undeleted after a restore. The purge times in
// a backup may already have passed, and the operator needs time to react.
const graceMin = 24 * time.Hour

// RestoreConfig configures Restore. Every field is required.
type RestoreConfig struct {
	Config
	// Backup is a snapshot that was downloaded from a metadata node.
	Backup io.Reader
	// Floor must be at least the highest revision that the cluster ever issued. New ids and revisions start above
	// Floor.
	//
	// The cluster may have gone on after the backup, and its data nodes may hold ids and epochs from that time. Those are
	// revisions, so a Floor that is too low could give a new namespace the id, and with it the rows, of a lost one.
	Floor uint64
}

// Restored summarises a restore.
type Restored struct {
	ClusterID      string
	BackupRevision uint64 // the backup's revision; later changes are lost
	Revision       uint64 // the revision after the restore
	Namespaces     int
	Tokens         int
	InGrace        []InGrace // earliest purge time first
}

// InGrace describes a namespace that was already deleted when the backup was made, but can still be undeleted.
type InGrace struct {
	ID      uint64
	Name    string
	PurgeAt time.Time
}

// Restore builds the directory of a single metadata node from a backup, for a cluster that has lost its metadata
// service. The directory must be empty, and must be discarded after an error.
//
// The cluster keeps its id. Its Raft log gets a new lineage id, which locks out the former metadata nodes. Revisions
// continue above Floor, so that no id or revision is issued twice. A new admin token is written to AdminTokenFile.
func Restore(c RestoreConfig) (Restored, error) {
	if err := c.checkDirUnused(); err != nil {
		return Restored{}, err
	}
	fsm, err := raftfsm.Backup(c.Backup)
	if err != nil {
		return Restored{}, fmt.Errorf("read the backup: %w", err)
	}
	secret, err := writeAdminSecret(c.Machine, c.AdminTokenFile) // a token already in the file may have been revoked
	if err != nil {
		return Restored{}, err
	}
	backup := fsm.State()
	if !feature.Regions.EnabledAt(backup.Format()) { // The node names its region when it registers after the upgrade.
		c.Region = ""
	}
	command := func(node raftfsm.MetadataNode, admin raftfsm.NewToken) raftfsm.Command {
		admin.Label = "admin of the restore"
		return &raftfsm.RestoreCluster{
			MetadataHistoryID: newID(), MetadataNode: node, AdminToken: admin, GraceUntilMs: time.Now().Add(graceMin).UnixMilli(),
		}
	}
	index := max(backup.AppliedIndex(), c.Floor) + 1
	return c.writeRestoredDir(fsm, backup.Cluster().ClusterId, index, secret, command)
}

// checkDirUnused refuses a directory that is in use.
func (c *Config) checkDirUnused() error {
	_, err := c.Machine.Stat(filepath.Join(c.Dir, identityFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("metadata directory %s already belongs to a node: a restore requires an empty directory", c.Dir)
	}
	return nil
}

// SaveConfig configures RestoreSave. Every field but DataNodeID, At and UpgradeHold is required.
type SaveConfig struct {
	Config
	// View is the metadata (namespaces, tokens and settings) that a data node stored in its saved snapshot.
	View iter.Seq[*atollpb.ViewFrame]
	// Floor must be at least the highest revision in the saved snapshot. New ids and revisions start above Floor.
	Floor uint64
	// DataNodeID is the data node that holds the saved data; empty means NodeID. Incarnation is the id of that node's
	// data directory, and DataHistoryID identifies the history of the saved replication log.
	DataNodeID, Incarnation, DataHistoryID string
	// At is the point in time that the operator chose, which the other groups' data nodes restore too.
	At time.Time
	// UpgradeHold keeps the save's format version, if that is at least feature.RestoredGroups.
	UpgradeHold bool
}

// RestoreSave is like Restore, but builds a new cluster with the namespaces and tokens from a data node's saved
// snapshot. The original cluster may still be running, so the new cluster gets its own id. Neither cluster accepts the
// other's nodes, records or certificates.
func RestoreSave(c SaveConfig) (Restored, error) {
	if err := c.checkDirUnused(); err != nil {
		return Restored{}, err
	}
	fsm, err := raftfsm.FromView(c.View)
	if err != nil {
		return Restored{}, fmt.Errorf("read the save: %w", err)
	}
	secret, err := adminSecret(c.Machine, c.AdminTokenFile)
	if err != nil {
		return Restored{}, err
	}
	format := uint64(rpc.FormatNewest)
	if c.UpgradeHold {
		format = max(fsm.State().Format(), feature.RestoredGroups.Format())
	}
	clusterID := newID()
	command := func(node raftfsm.MetadataNode, admin raftfsm.NewToken) raftfsm.Command {
		return &raftfsm.BeginFromSave{
			ClusterID:         clusterID,
			MetadataHistoryID: newID(),
			MetadataNode:      node,
			AdminToken:        admin,
			NodeID:            cmp.Or(c.DataNodeID, c.NodeID),
			Incarnation:       c.Incarnation,
			DataHistoryID:     c.DataHistoryID,
			NewHistoryID:      newID(),
			GraceUntilMs:      time.Now().Add(graceMin).UnixMilli(),
			FormatVersion:     format,
			AtMs:              max(c.At.UnixMilli(), 0), // The zero time is before 1970.
		}
	}
	index := max(fsm.State().AppliedIndex(), c.Floor) + 1
	return c.writeRestoredDir(fsm, clusterID, index, secret, command)
}

// firstCommand builds the first command that is applied to a restored state: RestoreCluster or BeginFromSave.
type firstCommand func(node raftfsm.MetadataNode, admin raftfsm.NewToken) raftfsm.Command

// writeRestoredDir applies the command to fsm at index, and writes a metadata directory whose first snapshot is the resulting
// state.
func (c *Config) writeRestoredDir(fsm *raftfsm.FSM, clusterID string, index uint64, secret string, command firstCommand) (Restored, error) {
	backup := fsm.State()
	id := identity{Format: identityFormat, NodeID: c.NodeID, Incarnation: newID(), ClusterID: clusterID, Voters: 1}
	if err := c.applyFirstCommand(fsm, id, index, secret, command); err != nil {
		return Restored{}, fmt.Errorf("restore: %w", err)
	}
	if err := c.storeSnapshot(fsm.State(), index); err != nil {
		return Restored{}, fmt.Errorf("restore: %w", err)
	}
	id.LineageID = fsm.State().Cluster().MetadataHistoryId
	// The identity file is written last, so that no node starts on a half-built directory.
	if err := id.save(c.Machine, c.Dir); err != nil {
		return Restored{}, err
	}
	return summarizeRestore(id.ClusterID, backup, fsm.State()), nil
}

func summarizeRestore(clusterID string, backup, restored *raftfsm.State) Restored {
	summary := Restored{ClusterID: clusterID, BackupRevision: backup.Revision(), Revision: restored.Revision()}
	for range backup.Namespaces("") {
		summary.Namespaces++
	}
	for range backup.AllTokens() {
		summary.Tokens++
	}
	for n := range restored.NamespacesByPurgeTime() {
		summary.InGrace = append(summary.InGrace, InGrace{ID: n.Id, Name: n.Name, PurgeAt: time.UnixMilli(n.PurgeAtMs)})
	}
	return summary
}

// applyFirstCommand applies the first command (RestoreCluster or BeginFromSave) to the restored state.
func (c *Config) applyFirstCommand(fsm *raftfsm.FSM, id identity, index uint64, secret string, command firstCommand) error {
	node := raftfsm.MetadataNode{ID: c.NodeID, Incarnation: id.Incarnation, ClusterAddr: c.ClusterAddr, HTTPAddr: c.HTTPAddr, Region: c.Region}
	hash := HashSecret(fsm.State().Cluster().TokenKey, secret)
	admin := raftfsm.NewToken{ID: newID(), Hash: hash, Role: atollpb.Role_ROLE_ADMIN, Label: "admin"}
	data, err := fsm.Encode(raftfsm.Proposal{Command: command(node, admin), Actor: "restore", TimeMs: time.Now().UnixMilli()})
	if err != nil {
		return err
	}
	outcome, err := fsm.ApplyInTerm(index, restoreTerm, data)
	if err != nil {
		return err
	}
	return outcome.Err()
}

// storeSnapshot writes the state as Raft's initial snapshot, with this node as the only voter.
func (c *Config) storeSnapshot(state *raftfsm.State, index uint64) error {
	store, _, err := openStore(c.Machine, c.Dir)
	if err != nil {
		return err
	}
	// The current term must not be below the snapshot's term.
	err = checkedStable{store}.SetUint64([]byte(termKey), restoreTerm)
	err = errors.Join(err, store.Close())
	if err != nil {
		return fmt.Errorf("write raft's term: %w", err)
	}
	snapshots, err := openSnapshots(c.Machine, c.Dir, newRaftLogger(c.Log))
	if err != nil {
		return fmt.Errorf("open raft snapshots: %w", err)
	}
	servers := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(c.NodeID), Address: raft.ServerAddress(c.ClusterAddr)}}}
	_, transport := raft.NewInmemTransport(raft.ServerAddress(c.ClusterAddr)) // only used to encode the address
	sink, err := snapshots.Create(raft.SnapshotVersionMax, index, restoreTerm, servers, index, transport)
	if err != nil {
		return fmt.Errorf("make raft's snapshot: %w", err)
	}
	return snapshot{state}.Persist(sink)
}
