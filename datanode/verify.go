package datanode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/internal/region/regionfence"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/stall"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Damaged reports whether an error from [Open] or [Node.Run] means that the node's stored data is corrupt. A full sync
// from another node can replace such data.
func Damaged(err error) bool {
	return errors.Is(err, store.ErrDamage) || errors.Is(err, replog.ErrDamaged) || errors.Is(err, tenant.ErrDamage) || pebble.IsCorruptionError(err)
}

// Alone reports whether the stored view of the stopped node in dir lists no other data node. It returns false if the
// view can't be read.
func Alone(dir, nodeID string) bool {
	v, err := tenant.ReadView(vfs.Default, dir)
	if err != nil || v == nil {
		return false
	}
	for n := range v.Nodes() {
		if n.GetId() != nodeID {
			return false
		}
	}
	return true
}

// Finding is a problem that Verify found in a data directory.
type Finding struct {
	File       string
	Offset     int64 // Byte offset in the file, or -1 if it is unknown.
	What       string
	Namespaces []string // The affected namespaces, by name or else by id. "*" means all.
}

// Verified summarizes what Verify has checked.
type Verified struct {
	Revision   uint64 `json:"view_revision"` // Revision of the stored view, or 0 if there is none.
	Index      uint64 `json:"last_index"`    // Index of the last log entry.
	Entries    uint64 `json:"entries"`
	Tables     uint64 `json:"sstables"`
	Rows       uint64 `json:"rows"`
	Namespaces int    `json:"namespaces"` // Number of namespaces that have rows.
}

// Verify checks the directory of a stopped data node without changing it, and calls say for each problem. An error
// means that the check itself couldn't be completed.
func Verify(ctx context.Context, dir, nodeID string, say func(Finding)) (Verified, error) {
	v := &verifier{dir: dir, say: say}
	if _, err := os.Stat(filepath.Join(dir, discardFile)); err == nil {
		v.reportFileProblem(discardFile, "--discard-data was interrupted: the next start removes everything here except the saves", true)
		return v.sum, nil
	}
	if err := v.checkStrayFiles(); err != nil {
		return v.sum, err
	}
	hadData := v.checkIdentity(nodeID)
	view, err := tenant.ReadView(vfs.Default, dir)
	if err != nil {
		v.reportFileProblem("", err.Error(), true)
	}
	if _, err := regionfence.Read(vfs.Default, dir); err != nil {
		v.reportFileProblem(regionfence.File, err.Error(), true)
	}
	v.view = view
	if view != nil {
		v.sum.Revision = view.Revision()
	}
	options, release := backupjob.OfflineOptions(machine.Machine{})
	defer release()
	got, err := replication.Verify(ctx, replication.VerifyConfig{
		FS: vfs.Default, Dir: dir, HadData: hadData,
		Options: options,
		Check:   store.Check{Namespaces: view.ShardIDs(), Slots: view.SlotsOf, Row: datatype.CheckRow, Say: v.reportWithNames},
	})
	v.sum.Index = got.Applied.Index
	v.sum.Entries = got.Entries
	v.sum.Tables = got.Tables
	v.sum.Rows = got.Rows
	v.sum.Namespaces = len(v.namesOf(got.Namespaces))
	v.checkUnknownNamespaces(got)
	return v.sum, err
}

type verifier struct {
	dir  string
	say  func(Finding)
	view *tenant.View
	sum  Verified
}

// reportFileProblem reports a problem with a file in the top directory. all says whether it affects every namespace.
func (v *verifier) reportFileProblem(name, what string, all bool) {
	f := Finding{File: filepath.Join(v.dir, name), Offset: -1, What: what}
	if all {
		f.Namespaces = []string{"*"}
	}
	v.say(f)
}

// reportWithNames reports a finding of the store or the log, with namespace ids replaced by names.
func (v *verifier) reportWithNames(f replog.Finding) {
	out := Finding{File: f.File, Offset: f.Offset, What: f.What, Namespaces: v.namesOf(f.Namespaces)}
	if f.All {
		out.Namespaces = []string{"*"}
	}
	v.say(out)
}

// namesOf returns one name for each namespace that has any of the shards.
func (v *verifier) namesOf(shards []uint64) (names []string) {
	seen := make(map[*tenant.Namespace]bool)
	for _, id := range shards {
		var ns *tenant.Namespace
		if v.view != nil {
			_, ns = v.view.Shard(placement.ShardID(id))
		}
		if ns == nil {
			names = append(names, fmt.Sprintf("id %d", id))
		} else if !seen[ns] {
			names = append(names, ns.Name)
			seen[ns] = true
		}
	}
	return names
}

// checkIdentity checks the retention clock and identity.json, and returns whether the latter says that the node has data.
func (v *verifier) checkIdentity(nodeID string) (hadData bool) {
	if err := retention.Verify(machine.Machine{}, v.dir); err != nil {
		v.reportFileProblem(retention.File, err.Error(), false)
	}
	id, hadData, err := membership.ReadIdentity(v.dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		v.reportFileProblem(membership.IdentityFile, "it is missing", false)
	case err != nil:
		v.reportFileProblem(membership.IdentityFile, err.Error(), false)
	case id != nodeID:
		v.reportFileProblem(membership.IdentityFile, fmt.Sprintf("it belongs to node %s, but the directory belongs to node %s", id, nodeID), false)
	}
	return hadData
}

// checkStrayFiles reports the files in the top directory that no part of the node owns.
func (v *verifier) checkStrayFiles() error {
	entries, err := os.ReadDir(v.dir)
	if err != nil {
		return fmt.Errorf("read data directory: %w", err)
	}
	for _, e := range entries {
		name := e.Name()
		if strings.TrimSuffix(name, ".tmp") == regionfence.File {
			continue
		}
		if name == stall.ProbeFile || strings.TrimSuffix(name, ".tmp") == retention.File {
			continue
		}
		if strings.TrimSuffix(name, ".tmp") != membership.IdentityFile && !tenant.Owns(name) && !replication.Owns(name) {
			v.reportFileProblem(name, "unexpected file or directory", false)
		}
	}
	return nil
}

// checkUnknownNamespaces reports rows of namespaces that the stored view doesn't know. It skips the check if the view
// is older than the data requires, which is normal: a replica may log entries before it receives their view.
func (v *verifier) checkUnknownNamespaces(got store.Verified) {
	if v.view == nil || v.view.Revision() < got.Applied.MinRevision {
		return
	}
	for _, id := range got.Namespaces {
		if _, ns := v.view.Shard(placement.ShardID(id)); ns == nil {
			v.say(Finding{File: v.dir, Offset: -1, Namespaces: v.namesOf([]uint64{id}),
				What: fmt.Sprintf("there are rows of namespace %d, which is not in the node's stored metadata of revision %d", id, v.view.Revision())})
		}
	}
}
