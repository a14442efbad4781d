package datanode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// discardFile marks a data directory whose content is being deleted. After a crash, the marker keeps the node from
// starting on the remaining files.
const discardFile = "DISCARDING"

// openDataDir prepares the data directory, and returns the node's identity.
func openDataDir(c *Config) (*membership.Identity, error) {
	if err := prepareDir(c.Machine, c.Dir); err != nil {
		return nil, err
	}
	identity, err := membership.OpenIdentityOn(c.Machine, c.Dir, c.NodeID)
	if err != nil {
		return nil, err
	}
	joined := identity.LastJoin().GetGroup().GetId()
	if joined != 0 && c.Group != 0 && joined != c.Group {
		return nil, fmt.Errorf("group: the data directory %s belongs to group %d, not %d: set that group or omit the setting, or use an empty data directory", c.Dir, joined, c.Group)
	}
	return identity, nil
}

// prepareDir restricts the directory to its owner, because the stored view contains the key for token hashes. It also
// finishes a discardData that a crash interrupted.
func prepareDir(m machine.Machine, dir string) error {
	if err := m.Chmod(dir, 0o700); err != nil {
		return fmt.Errorf("prepare data directory: %w", err)
	}
	if _, err := m.Stat(filepath.Join(dir, discardFile)); err == nil {
		return discardData(m, dir)
	}
	return nil
}

// discardDataIfRefused implements Config.DiscardData. It tries to join the cluster. If the cluster refuses the node's data, it
// deletes the data and reopens the empty directory.
func (n *Node) discardDataIfRefused(ctx context.Context) error {
	if !n.cfg.DiscardData {
		return nil
	}
	if !n.identity.HasData() && n.identity.ClusterID() == "" {
		return nil // The directory is new.
	}
	_, err := n.registration().Join(ctx)
	if !membership.Discardable(err) {
		return nil // Either the cluster accepted the data, or Run will retry the join.
	}
	n.cfg.Log.Warn("discarding this node's data, as asked for", "err", err)
	if err := errors.Join(n.member.Close(), n.views.Close()); err != nil {
		return err
	}
	if err := discardData(n.cfg.Machine, n.cfg.Dir); err != nil {
		return err
	}
	n.identity, err = membership.OpenIdentityOn(n.cfg.Machine, n.cfg.Dir, n.cfg.NodeID)
	if err != nil {
		return err
	}
	return n.openViewAndStore()
}

// discardData removes everything in the node's directory except the saves. If the process crashes in between, the next
// start finishes the removal.
func discardData(m machine.Machine, dir string) error {
	mark := filepath.Join(dir, discardFile)
	f, err := m.OpenFile(mark, os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close(), atomicfile.SyncDirOn(m, dir))
	}
	if err != nil {
		return fmt.Errorf("discard data: %w", err)
	}
	entries, err := m.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("discard data: %w", err)
	}
	for _, e := range entries {
		// Saves (snapshots) belong to the operator, and stay valid without the store.
		if e.Name() == discardFile || replication.IsSaves(e.Name()) {
			continue
		}
		if err := m.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return fmt.Errorf("discard data: %w", err)
		}
	}
	if err := errors.Join(atomicfile.SyncDirOn(m, dir), m.Remove(mark), atomicfile.SyncDirOn(m, dir)); err != nil {
		return fmt.Errorf("discard data: %w", err)
	}
	return nil
}

// bootID identifies the current boot of the machine together with the directory's inode. A copy of the directory that
// is started on the same machine therefore gets a different id. The result is empty if the OS provides no boot id.
func bootID(m machine.Machine, dir string) string {
	boot := m.BootID()
	if boot == "" {
		return ""
	}
	info, err := m.Stat(dir)
	if err != nil {
		return ""
	}
	at, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	return fmt.Sprintf("%s %d:%d", boot, at.Dev, at.Ino)
}
