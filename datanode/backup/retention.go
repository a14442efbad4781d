package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Keep is a retention policy. A backup is retained if any rule selects it. The newest backup is always retained.
type Keep struct {
	Last   int // The number of most recent backups.
	Daily  int // The number of days (UTC) whose last backup is retained. Days without a backup don't count.
	Weekly int // The same for weeks, which start on Monday.
}

// grace is how long an object that no manifest refers to is retained, because a backup in progress may need it.
const grace = 48 * time.Hour

// sweepEvery is the interval between searches for unreferenced objects. A search reads all manifests.
const sweepEvery = 24 * time.Hour

// retained returns the names of the backups that the policy retains. list must be sorted oldest first.
func (k Keep) retained(list []Backup) map[string]bool {
	stay := map[string]bool{}
	days, weeks := map[string]bool{}, map[string]bool{}
	for i, b := range slices.Backward(list) {
		made := b.Made.UTC()
		year, week := made.ISOWeek()
		day, inWeek := made.Format(time.DateOnly), fmt.Sprint(year, week)
		daily := !days[day] && len(days) < k.Daily
		weekly := !weeks[inWeek] && len(weeks) < k.Weekly
		if len(list)-i <= max(k.Last, 1) || daily || weekly {
			stay[b.Name] = true
		}
		days[day], weeks[inWeek] = true, true
	}
	return stay
}

// Prune deletes the cluster's backups that the policy doesn't retain, and returns their names. Once a day it also
// deletes the objects that no backup needs. It never deletes an object unless it can prove that this cluster wrote the
// object.
func (r *Repo) Prune(ctx context.Context, k Keep) (gone []string, err error) {
	list, err := r.List(ctx)
	if err != nil || len(list) == 0 {
		return nil, err
	}
	own, err := r.resolveOwnership(ctx, list)
	if err != nil {
		return nil, err
	}
	owned := slices.DeleteFunc(slices.Clone(list), func(b Backup) bool { return !own.backups[b.object] })
	stay := k.retained(owned)
	// Backups that a wrong clock has dated in the future must not take the places of those that were made since.
	latest := slices.IndexFunc(owned, func(b Backup) bool { return b.Name == r.last })
	maps.Copy(stay, k.retained(owned[:latest+1]))
	// Neither must backups of abandoned writes take the places of those that a restore can use.
	usable, err := r.withoutSuperseded(ctx, owned)
	if err != nil {
		return nil, err
	}
	maps.Copy(stay, k.retained(usable))
	stay[r.last] = true // Keep the latest backup even if a clock was set back.
	var left []Backup
	disks := map[string]bool{} // The data directories that still have a backup.
	for _, b := range list {
		if stay[b.Name] || !own.backups[b.object] {
			left, disks[diskOf(b.Name)] = append(left, b), true
			continue
		}
		if err := r.delete(ctx, b.object); err != nil { // Delete the manifest first, so that every listed backup is complete.
			return gone, err
		}
		gone = append(gone, b.Name)
	}
	// If the last backup of a data directory was just deleted, collect garbage now. Later there would be no manifest to
	// prove that its objects with old-style names belong to this cluster.
	retired := slices.ContainsFunc(gone, func(name string) bool { return !disks[diskOf(name)] })
	if !retired && !r.swept.IsZero() && r.Now().Sub(r.swept) < sweepEvery {
		return gone, nil
	}
	if err := r.deleteUnreferenced(ctx, left, own); err != nil {
		return gone, err
	}
	// Ignore backups that can neither be decrypted nor attributed to this cluster. They are never deleted, and would
	// otherwise keep the log from being pruned.
	oldest := slices.IndexFunc(left, func(b Backup) bool { return own.backups[b.object] || b.KeyID == "" || b.KeyID == r.Key.ID() })
	if err := r.pruneLog(ctx, left[max(oldest, 0)]); err != nil {
		return gone, err
	}
	r.swept = r.Now()
	return gone, nil
}

// deleteUnreferenced removes the cluster's objects that no backup names, and its unfinished uploads, once they are older than grace.
func (r *Repo) deleteUnreferenced(ctx context.Context, backups []Backup, own ownership) error {
	used, otherKeys := map[string]bool{}, map[string]bool{}
	for _, b := range backups {
		m, err := r.Manifest(ctx, b)
		if errors.Is(err, ErrKey) { // Keep all objects that are encrypted with this backup's key.
			otherKeys[b.KeyID] = true
			continue
		}
		if err != nil {
			return fmt.Errorf("unused objects were not deleted, since the backup %s can't be read: %w", b.Name, err)
		}
		for _, f := range m.Files {
			used[f.Object] = true
		}
	}
	before := r.Retention.Trusted(r.Now(), grace).Add(-grace)
	for _, dir := range [...]string{tablesDir, savesDir, damagedDir} {
		objects, err := r.objects(ctx, dir)
		if err != nil {
			return err
		}
		for _, o := range objects {
			name := strings.TrimPrefix(o.Name, damagedDir) // A damage marker is deleted together with its table.
			if _, key := cutSuffix(name); used[name] || otherKeys[key] || !own.ownsObject(name) || !o.Put.Before(before) {
				continue
			}
			if err := r.delete(ctx, o.Name); err != nil {
				return err
			}
		}
	}
	cleaner, ok := r.Storage.(uploadCleaner)
	if !ok {
		return nil
	}
	return r.withRetry(ctx, func(ctx context.Context, progressed func()) error {
		return cleaner.cleanUploads(ctx, before, func(name string) bool {
			progressed()
			_, isPart := parsePart(name)
			_, isMetadata := parseMetadata(name)
			return isPart || isMetadata || own.ownsObject(name)
		})
	})
}

func (r *Repo) delete(ctx context.Context, name string) error {
	err := r.withRetry(ctx, func(ctx context.Context, _ func()) error { return r.Storage.Delete(ctx, name) })
	if err != nil {
		return fmt.Errorf("remove %s: %w", strings.TrimPrefix(name, "/"), err)
	}
	return nil
}
