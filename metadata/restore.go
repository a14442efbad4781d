package metadata

import (
	"context"
	"io"
	"iter"
	"log/slog"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// RestoreConfig configures Restore. Every field but Region is required.
type RestoreConfig struct {
	Dir            string // must exist and be empty
	NodeID         string
	ClusterAddr    string // advertised host:port; a later start may change it
	HTTPAddr       string
	Region         string // the node's region, which becomes the active one
	AdminTokenFile string // file to which a new admin token is written
	Backup         io.Reader
	Floor          uint64 // at or above every revision that the cluster ever issued
	Log            *slog.Logger
	Machine        machine.Machine // The zero value is the real one.
}

// Restored summarises a restore.
type Restored = consensus.Restored

// Restore builds the directory of a metadata node from a backup, for a cluster whose metadata service was lost.
func Restore(c RestoreConfig) (Restored, error) {
	return consensus.Restore(consensus.RestoreConfig{
		Config: consensus.Config{
			Dir: c.Dir, NodeID: c.NodeID, ClusterAddr: c.ClusterAddr, HTTPAddr: c.HTTPAddr, AdminTokenFile: c.AdminTokenFile, Log: c.Log,
			Machine: c.Machine, Region: c.Region,
		},
		Backup: c.Backup, Floor: c.Floor,
	})
}

// SaveConfig configures RestoreSave. Every field but DataNodeID, Region, At and UpgradeHold is required.
type SaveConfig struct {
	Dir            string // must exist and be empty
	NodeID         string
	DataNodeID     string // the data node that holds the saved data; empty means NodeID
	ClusterAddr    string // advertised host:port
	HTTPAddr       string
	Region         string                       // the node's region, which becomes the active one
	AdminTokenFile string                       // file to which a new admin token is written
	View           iter.Seq[*atollpb.ViewFrame] // The metadata stored in the data node's saved snapshot.
	Floor          uint64                       // At least the highest revision in the saved snapshot.
	Incarnation    string                       // Id of the data node's data directory.
	DataHistoryID  string                       // Identifies the history of the saved replication log.
	At             time.Time                    // The point in time that the operator chose, which the other groups' data nodes restore too.
	UpgradeHold    bool                         // The new cluster keeps the save's format version, if that is at least 4.
	Log            *slog.Logger
	Machine        machine.Machine // The zero value is the real one.
}

// RestoreSave builds the metadata directory of a new cluster, with the namespaces and tokens from a data node's saved
// snapshot.
func RestoreSave(c SaveConfig) (Restored, error) {
	return consensus.RestoreSave(consensus.SaveConfig{
		Config: consensus.Config{
			Dir: c.Dir, NodeID: c.NodeID, ClusterAddr: c.ClusterAddr, HTTPAddr: c.HTTPAddr, AdminTokenFile: c.AdminTokenFile, Log: c.Log,
			Machine: c.Machine, Region: c.Region,
		},
		View: c.View, Floor: c.Floor, DataNodeID: c.DataNodeID, Incarnation: c.Incarnation, DataHistoryID: c.DataHistoryID, At: c.At,
		UpgradeHold: c.UpgradeHold,
	})
}

// LacksBackupSchedule waits until the cluster has a leader, and reports whether it has no backup schedule. It is false if ctx ends first.
func (n *Node) LacksBackupSchedule(ctx context.Context) bool {
	for {
		if state, err := n.consensus.Read(ctx); err == nil {
			return state.Cluster().GetBackups() == nil
		}
		if !retry.Sleep(ctx, time.Second) {
			return false
		}
	}
}

// AskedSuffix is appended to the admin token file's name to form the name of the file that requests a new token.
const AskedSuffix = consensus.AskedSuffix

// AskAdminToken requests a new admin token from the metadata node that uses the given token file. The node writes the
// token to that file. The request file (file + AskedSuffix) disappears when the node has finished.
func AskAdminToken(file string) error { return consensus.AskAdminToken(file) }

// Salvage reads the newest state out of the directory of a stopped metadata node, and writes it to w as a backup.
func Salvage(dir string, w io.Writer) error {
	state, err := consensus.Salvage(dir)
	if err != nil {
		return err
	}
	return state.WriteSnapshot(w)
}

// CheckBackup reads a backup and returns its revision, or an error if the backup is unusable.
func CheckBackup(r io.Reader) (revision uint64, err error) {
	fsm, err := raftfsm.Backup(r)
	if err != nil {
		return 0, err
	}
	return fsm.State().Revision(), nil
}
