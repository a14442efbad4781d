package backupjob

import (
	"context"
	"fmt"
	"time"

	"github.com/atolldb/atoll/internal/drill"
	"github.com/atolldb/atoll/internal/placement"
)

// findTakeover returns when a promoted region last took the destination over, or the zero time. A drill's marker looks like any other. Only
// backups at the next destination show that the real cluster went on, and continuedAt names that destination if f asks for a time that it
// may have.
func (f *Fetch) findTakeover(ctx context.Context) (promotedAt time.Time, continuedAt string, err error) {
	repos, err := f.reposOfAllGroups(ctx)
	if err != nil {
		return time.Time{}, "", err
	}
	for _, repo := range repos {
		at, err := repo.LastPromotionTime(ctx)
		if err != nil {
			return time.Time{}, "", fmt.Errorf("%s: %w", f.Place, err)
		}
		if at.After(promotedAt) {
			promotedAt = at
		}
	}
	asksForEarlier := !f.At.IsZero() && f.At.Before(promotedAt)
	if promotedAt.IsZero() || asksForEarlier || f.isByName() {
		return promotedAt, "", nil
	}
	if next := drill.NextDestination(f.Place); f.hasBackupsAt(ctx, next) {
		return promotedAt, next, nil
	}
	return promotedAt, "", ctx.Err()
}

// hasBackupsAt returns false for a destination that can't be read, since it usually doesn't exist.
func (f *Fetch) hasBackupsAt(ctx context.Context, destination string) bool {
	repo, err := openRepo(f.Config, destination, placement.FirstGroup)
	if err != nil {
		return false
	}
	list, err := repo.List(ctx)
	return err == nil && len(list) > 0
}
