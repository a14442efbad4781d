package backupjob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// checkOtherGroupArchives looks for newer views, up to toMS, in the archives of the other groups. It records in s.broken if
// such a view gives this group a namespace that its own archive doesn't know, since that namespace would be empty.
//
// For the first group it also adopts the newest view, because a restored cluster takes its metadata from there. With an
// older view than another group's data, that cluster would serve a namespace from the group that the namespace has
// left, accept revoked tokens, and reuse the IDs of namespaces that the other group has rows of.
func (f *Fetch) checkOtherGroupArchives(ctx context.Context, s *viewSearch, toMS int64) error {
	newest := *s
	own := max(f.Group, placement.FirstGroup)
	if err := newest.searchOtherGroupArchives(ctx, f, own, toMS); err != nil {
		return err
	}
	var unknown []string
	createdHere := func(s placement.Shard) bool { return s.Owner() == own && s.Placement.GetPlacedBy() == 0 }
	for n := range newest.view.Namespaces() {
		if s.view.Namespace(n.ID) == nil && slices.ContainsFunc(n.ActiveShards(), createdHere) {
			unknown = append(unknown, n.Name)
		}
	}
	if own == placement.FirstGroup {
		*s = newest
	}
	if len(unknown) > 0 {
		s.broken = errors.Join(s.broken, fmt.Errorf("the archived metadata of group %d ends before these namespaces were created, so they are empty: %s", own, strings.Join(unknown, ", ")))
	}
	return nil
}

// searchOtherGroupArchives advances the search to the newest view that a group other than own has archived.
func (s *viewSearch) searchOtherGroupArchives(ctx context.Context, f *Fetch, own uint32, toMS int64) error {
	root, err := openRepo(f.Config, f.Place, placement.FirstGroup)
	if err != nil {
		return err
	}
	groups, err := root.OtherGroups(ctx)
	if err != nil {
		return err
	}
	for _, group := range slices.Insert(groups, 0, placement.FirstGroup) {
		// The folder of a removed group is never renewed, so it may need an old key, or be in cold storage.
		g := s.view.Group(group)
		if group == own || g == nil && group <= s.view.Cluster().GetLastGroupId() {
			continue
		}
		repo, err := openRepo(f.Config, f.Place, group)
		if err != nil {
			return err
		}
		other := viewSearch{repo: repo, latest: s.latest, view: s.view, knownMS: s.knownMS, atMS: toMS}
		switch err := other.runFromBackup(ctx); {
		case g != nil && g.HistoryId == "" && g.Epoch != 0 && ctx.Err() == nil: // The same holds if its nodes were removed.
		case unreadable(err) || err == nil && other.broken != nil:
			s.broken = cmp.Or(s.broken, fmt.Errorf("group %d: %w", group, cmp.Or(err, other.broken)))
		case err != nil:
			return fmt.Errorf("group %d: %w", group, err)
		}
		if other.view.Revision() > s.view.Revision() {
			s.view, s.knownMS = other.view, max(s.knownMS, other.knownMS)
			if other.unordered != nil {
				s.noteUnordered(other.unordered)
			}
		}
	}
	return nil
}

// runFromBackup is like run for all of a repository's archived metadata, but starts from the view in the newest backup
// before the target time if that view is newer than the search's.
func (s *viewSearch) runFromBackup(ctx context.Context) error {
	archive := keptArchive{repo: s.repo, latest: s.latest}
	b, ok, err := archive.newestBefore(ctx, time.UnixMilli(s.atMS))
	if err != nil {
		return err
	}
	if ok {
		view, err := viewOf(ctx, s.repo, b)
		if err != nil {
			return err
		}
		if view.Revision() > s.view.Revision() {
			s.view, s.knownMS = view, b.Made.UnixMilli()
		}
	}
	series, err := s.repo.ListMetadataSeries(ctx, s.knownMS)
	if err != nil {
		return err
	}
	return s.run(ctx, series)
}

// viewOf reads the view in a backup, without downloading the data.
func viewOf(ctx context.Context, repo *backup.Repo, b backup.Backup) (*tenant.View, error) {
	const file = "view.base"
	data, err := repo.ReadFile(ctx, b, file)
	if err != nil {
		return nil, err
	}
	fs := vfs.NewMem()
	f, err := fs.Create(fs.PathJoin("/", file), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	view, err := tenant.ReadView(fs, "/")
	if err != nil || view == nil {
		return nil, &backup.Damaged{Object: b.Name, What: fmt.Sprintf("has no readable copy of the metadata: %v", err)}
	}
	return view, nil
}
