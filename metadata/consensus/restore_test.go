package consensus

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func backupOf(t *testing.T) ([]byte, uint64) {
	t.Helper()
	f, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	index := uint64(40)
	for _, c := range []raftfsm.Command{
		&raftfsm.InitCluster{
			ClusterID: "c1", MetadataHistoryID: "h1", TokenKey: make([]byte, raftfsm.HashBytes),
			AdminToken:   raftfsm.NewToken{ID: "old", Hash: HashSecret(make([]byte, raftfsm.HashBytes), "old-secret-of-16-bytes"), Role: atollpb.Role_ROLE_ADMIN},
			MetadataNode: raftfsm.MetadataNode{ID: "lost", Incarnation: "i1", ClusterAddr: "127.0.0.1:1"},
		},
		&raftfsm.CreateNamespace{Name: "acme"},
		&raftfsm.CreateNamespace{Name: "graced"},
		&raftfsm.DeleteNamespace{ID: 43, PurgeAtMs: 1}, // long ago
	} {
		index++
		data, err := f.Encode(raftfsm.Proposal{Command: c})
		if err != nil {
			t.Fatal(err)
		}
		if out, err := f.Apply(index, data); err != nil || out.Err() != nil {
			t.Fatal(err, out.Err())
		}
	}
	var b bytes.Buffer
	if err := f.State().WriteSnapshot(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes(), index
}

func restoreConfig(t *testing.T, backup []byte, floor uint64) RestoreConfig {
	dir := t.TempDir()
	return RestoreConfig{
		Config: Config{
			Dir: filepath.Join(dir), NodeID: "m1", ClusterAddr: "127.0.0.1:7379", HTTPAddr: "127.0.0.1:8379",
			AdminTokenFile: filepath.Join(t.TempDir(), "admin-token"), Log: slog.New(slog.DiscardHandler),
		},
		Backup: bytes.NewReader(backup), Floor: floor,
	}
}

// wantInGrace checks that the result lists the namespace whose grace period expired long ago, and that it can be
// undeleted for another day.
func wantInGrace(t *testing.T, r Restored) {
	t.Helper()
	if len(r.InGrace) != 1 || r.InGrace[0].Name != "graced" || r.InGrace[0].ID != 43 || time.Until(r.InGrace[0].PurgeAt) < 23*time.Hour {
		t.Errorf("in grace are %v", r.InGrace)
	}
}

// A restored directory passes Verify, and its revisions continue above both the floor and the backup.
func TestRestore(t *testing.T) {
	t.Parallel()
	backup, applied := backupOf(t)
	for _, floor := range []uint64{1, 5000} {
		c := restoreConfig(t, backup, floor)
		if err := os.WriteFile(c.AdminTokenFile, []byte("old-secret-of-16-bytes\n"), 0o600); err != nil { // the lost node's token
			t.Fatal(err)
		}
		r, err := Restore(c)
		if err != nil {
			t.Fatal(err)
		}
		if r.ClusterID != "c1" || r.BackupRevision != applied || r.Revision != max(applied, floor)+1 || r.Namespaces != 2 || r.Tokens != 1 {
			t.Errorf("floor %d: %+v", floor, r)
		}
		wantInGrace(t, r)
		identity, err := openIdentity(&c.Config)
		if err != nil || identity.LineageID == "" || identity.LineageID == "h1" {
			t.Errorf("its lineage is %q, %v", identity.LineageID, err)
		}
		found := 0
		v, err := Verify(t.Context(), c.Dir, "m1", func(f Finding) { found++; t.Errorf("finding: %+v", f) })
		if err != nil || v.Snapshots != 1 {
			t.Errorf("verify: %+v, %v, %d findings", v, err, found)
		}
		secret, err := os.ReadFile(c.AdminTokenFile)
		if err != nil || !strings.HasPrefix(string(secret), secretPrefix) {
			t.Errorf("the admin token is %q, %v", secret, err)
		}
		again := c
		again.Backup = bytes.NewReader(backup)
		if _, err := Restore(again); err == nil || !strings.Contains(err.Error(), "an empty directory") {
			t.Errorf("a second restore: %v", err)
		}
	}
}

func TestRestoreRefusesABrokenBackup(t *testing.T) {
	t.Parallel()
	backup, _ := backupOf(t)
	for _, b := range [][]byte{nil, backup[:len(backup)/2], append(bytes.Clone(backup), 0)} {
		c := restoreConfig(t, b, 1)
		if _, err := Restore(c); err == nil || !strings.Contains(err.Error(), "read the backup") {
			t.Errorf("%d bytes: %v", len(b), err)
		}
		if _, err := os.Stat(filepath.Join(c.Dir, identityFile)); err == nil {
			t.Error("the directory is somebody's")
		}
	}
}

// A directory that is restored from a save belongs to a new cluster, continues above the floor, and passes Verify.
func TestRestoreSave(t *testing.T) {
	t.Parallel()
	backup, applied := backupOf(t)
	f, err := raftfsm.Backup(bytes.NewReader(backup))
	if err != nil {
		t.Fatal(err)
	}
	view := func(last bool) []*atollpb.ViewFrame {
		s := f.State()
		return []*atollpb.ViewFrame{{
			Full: true, Last: last, Revision: s.Revision(), Cluster: s.Cluster(),
			Namespaces: slices.Collect(s.AllNamespaces()), Tokens: slices.Collect(s.AllTokens()),
		}}
	}
	for _, floor := range []uint64{1, 5000} {
		c := SaveConfig{Config: restoreConfig(t, nil, 0).Config, View: slices.Values(view(true)), Floor: floor, Incarnation: "i9", DataHistoryID: "rows"}
		r, err := RestoreSave(c)
		if err != nil {
			t.Fatal(err)
		}
		if r.ClusterID == "c1" || r.BackupRevision != applied || r.Revision != max(applied, floor)+1 || r.Namespaces != 2 || r.Tokens != 1 {
			t.Errorf("floor %d: %+v", floor, r)
		}
		wantInGrace(t, r)
		identity, err := openIdentity(&c.Config)
		if err != nil || identity.ClusterID != r.ClusterID || identity.LineageID == "" || identity.LineageID == "h1" {
			t.Errorf("its identity is %+v, %v", identity, err)
		}
		v, err := Verify(t.Context(), c.Dir, "m1", func(f Finding) { t.Errorf("finding: %+v", f) })
		if err != nil || v.Snapshots != 1 {
			t.Errorf("verify: %+v, %v", v, err)
		}
		if secret, err := os.ReadFile(c.AdminTokenFile); err != nil || !strings.HasPrefix(string(secret), secretPrefix) {
			t.Errorf("the admin token is %q, %v", secret, err)
		}
		if _, err := RestoreSave(c); err == nil || !strings.Contains(err.Error(), "an empty directory") {
			t.Errorf("a second time: %v", err)
		}
	}
	c := SaveConfig{Config: restoreConfig(t, nil, 0).Config, View: slices.Values(view(false)), Floor: 1, Incarnation: "i9", DataHistoryID: "rows"}
	if _, err := RestoreSave(c); !errors.Is(err, raftfsm.ErrView) {
		t.Errorf("half of a view: %v", err)
	}
}
