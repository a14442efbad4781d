package backup

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
)

// groupsDir holds one folder for each group but the first, named by the group's ID.
const groupsDir = "groups/"

// ForGroup returns the part of a backup destination that holds one group's backups and log. The first group, for which
// 0 may be given too, uses the root. The result can't list, change or delete another group's objects, because a Repo
// never looks below groupsDir.
func ForGroup(root Storage, group uint32) Storage {
	if group <= placement.FirstGroup {
		return root
	}
	return groupStorage{root, groupsDir + strconv.FormatUint(uint64(group), 10) + "/"}
}

// groupStorage is a Storage whose objects are below a prefix of another Storage.
type groupStorage struct {
	root   Storage
	prefix string
}

// prefixOf returns the prefix of an object or folder. All groups share the cluster's claim on the destination, which
// stays in the root.
func (g groupStorage) prefixOf(name string) string {
	if name == ownerObject || strings.HasPrefix(name, claimsDir) {
		return ""
	}
	return g.prefix
}

func (g groupStorage) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return g.root.Put(ctx, g.prefixOf(name)+name, r, size)
}

func (g groupStorage) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	return g.root.Get(ctx, g.prefixOf(name)+name)
}

func (g groupStorage) Delete(ctx context.Context, name string) error {
	return g.root.Delete(ctx, g.prefixOf(name)+name)
}

func (g groupStorage) List(ctx context.Context, folder string, each func(Object)) error {
	prefix := g.prefixOf(folder)
	return g.root.List(ctx, prefix+folder, func(o Object) {
		o.Name = strings.TrimPrefix(o.Name, prefix)
		each(o)
	})
}

func (g groupStorage) cleanUploads(ctx context.Context, before time.Time, own func(name string) bool) error {
	cleaner, ok := g.root.(uploadCleaner)
	if !ok {
		return nil
	}
	return cleaner.cleanUploads(ctx, before, func(name string) bool {
		name, inGroup := strings.CutPrefix(name, g.prefix)
		return own(name) && inGroup // own is called in any case, because it also reports progress.
	})
}

// OtherGroups returns the IDs of the groups that have a folder in the first group's repository, in ascending order.
func (r *Repo) OtherGroups(ctx context.Context) ([]uint32, error) {
	ids, err := listObjects(ctx, r, groupsDir, func(o Object) (uint32, bool) {
		folder, _, _ := strings.Cut(strings.TrimPrefix(o.Name, groupsDir), "/")
		id, err := strconv.ParseUint(folder, 10, 32)
		return uint32(id), err == nil && id > placement.FirstGroup
	})
	slices.Sort(ids)
	return slices.Compact(ids), err
}
