package save

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/timeline"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// FindPointInTime finds a save and a log from which the data at the given time can be rebuilt. The zero time means now. It returns
// ErrNotRestorable, whose text says how far back this node can restore, or ErrDamage if the suitable saves are damaged.
func (m *Manager) FindPointInTime(ctx context.Context, at time.Time) (*PointInTime, error) {
	s, err := m.storeToSave()
	if err != nil {
		return nil, err
	}
	p := &PointInTime{m: m, targetMS: at.UnixMilli(), end: logEndOf(s)}
	if at.IsZero() {
		return p, nil
	}
	if err := m.checkFollowsGroup(s); err != nil {
		return nil, err
	}
	if s.Role() != store.Primary { // A replica may lag.
		p.end = unknownLogEnd()
		p.passed = hasAppliedAfter(s, p.targetMS)
	}
	if at.After(m.cfg.Now()) {
		return nil, fmt.Errorf("%w: it is in the future", ErrNotRestorable)
	}
	list, err := m.restoreCandidates(m.disk.NumberOf(s))
	if err != nil {
		return nil, err
	}
	var damaged error
	for i := range list {
		c := &list[i]
		if c.made.After(at) {
			continue
		}
		switch ok, err := p.useCandidate(ctx, c, list); {
		case errors.Is(err, ErrDamage): // An older save may still work.
			damaged = errors.Join(damaged, err)
		case err != nil && !errors.Is(err, os.ErrNotExist): // ErrNotExist means that the save was pruned just now.
			return nil, errors.Join(err, p.Close())
		case ok:
			return p, nil
		}
	}
	if damaged != nil {
		return nil, errors.Join(damaged, p.Close())
	}
	for _, c := range slices.Backward(list) {
		if !c.current { // A gap follows each replaced log.
			continue
		}
		if ok, err := p.useCandidate(ctx, &c, list); ok && err == nil {
			// Round up, so that the printed time is inside the window.
			begins := c.made.Add(time.Second - 1).Truncate(time.Second)
			return nil, errors.Join(fmt.Errorf("%w: the restore window is from %s to now", ErrNotRestorable, begins.UTC().Format(time.RFC3339)), p.Close())
		}
	}
	return nil, errors.Join(fmt.Errorf("%w: this node has no scheduled save yet from which its log can be replayed to that time", ErrNotRestorable), p.Close())
}

// hasAppliedAfter reports whether a store's last applied entry is known to be later than a time.
func hasAppliedAfter(s *store.Store, ms int64) bool {
	r, err := s.Log().NewReader(s.Applied().Index)
	if err != nil { // The log begins after a full sync's last entry.
		return false
	}
	body, err := r.Next()
	return err == nil && replog.BodyTimeMS(body) > ms
}

// checkFollowsGroup fails unless the node has applied the start of its group's present epoch. Until then, even its current log may have
// entries that the group has abandoned.
func (m *Manager) checkFollowsGroup(s *store.Store) error {
	view := m.cfg.Views.Current()
	applied := s.Applied()
	g := view.Group(timeline.GroupWithHistory(view, applied.History))
	if g == nil && s.Role() == store.Primary {
		return nil
	}
	if applied.History != g.GetHistoryId() || applied.Epoch < g.GetEpoch() {
		return fmt.Errorf("%w: the group's primary has changed", errNotServing)
	}
	return nil
}

// candidate is a possible starting point of a restore: a save, and a generation whose log may continue that save. A
// generation is a store with its own log, and each full sync begins a new generation.
type candidate struct {
	dir        string
	made       time.Time
	generation uint64
	current    bool // Whether the generation is the current one, whose log reaches the present.
}

// restoreCandidates lists the possible starting points of a restore, newest first. Each pairs a save with a log. A node has
// several logs, because each full sync begins a new generation of the store. A scheduled save is paired with its own
// generation's log. A save from SAVE or BGSAVE doesn't record its generation, so it is paired with every log.
func (m *Manager) restoreCandidates(current uint64) ([]candidate, error) {
	scheduled, err := m.disk.scheduledSaves()
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(scheduled, func(a ScheduledSet) bool { return a.Generation == current }) {
		scheduled = append(scheduled, ScheduledSet{Generation: current})
	}
	names, err := m.disk.requestedSaves()
	if err != nil {
		return nil, err
	}
	var list []candidate
	for _, g := range scheduled {
		for _, s := range g.Saves {
			list = append(list, candidate{s.Dir, s.Made, g.Generation, g.Generation == current})
		}
		for _, name := range names {
			made, _, err := parseSaveName(name)
			if err != nil {
				return nil, err
			}
			list = append(list, candidate{m.disk.Path(RequestedDir, name), made, g.Generation, g.Generation == current})
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Or(b.made.Compare(a.made), cmp.Compare(b.generation, a.generation))
	})
	return list, nil
}

// useCandidate makes c the starting point of p, and reports whether its save and log have what the group has kept up to the target time.
func (p *PointInTime) useCandidate(ctx context.Context, c *candidate, all []candidate) (ok bool, err error) {
	if p.save, err = Open(p.m.cfg.FS, c.dir); err != nil {
		return false, err
	}
	if err := p.linkLog(c); err != nil {
		return false, err
	}
	log, err := replog.OpenFiles(p.m.cfg.FS, p.m.restorePath(restoreLogDir))
	if err != nil {
		return false, err
	}
	starts, err := log.EpochStarts(ctx)
	if err != nil {
		return false, err
	}
	// An epoch has one primary, so equal epochs at an index mean the same entry.
	if epochOf(starts, p.save.man.To) != p.save.man.Epoch {
		return false, nil
	}
	p.read = log.ReadEntries
	if err := p.read.checkContinuesSave(ctx, p.save); errors.Is(err, ErrForked) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if !c.current {
		return p.useReplacedLog(ctx, c.generation, all)
	}
	if *p.end == *unknownLogEnd() { // A later epoch shows that the log passes the target time, without reading it.
		return p.passed || starts[len(starts)-1].TimeMS > p.targetMS, nil
	}
	return true, nil
}

// useReplacedLog reports whether p's log, which a full sync has replaced, is known to have all kept entries up to the target time. It
// may end too early, and a fork is a common reason for a full sync.
func (p *PointInTime) useReplacedLog(ctx context.Context, generation uint64, all []candidate) (ok bool, err error) {
	man := p.save.man
	view := p.m.cfg.Views.Current()
	g := view.Group(timeline.GroupWithHistory(view, man.History))
	if g.GetHistoryId() == man.History {
		kept := p.m.timelineSince(man.Epoch, view, g.GetId(), all)
		if kept.Status(man.Epoch, man.To) != timeline.Kept {
			return false, nil
		}
		p.read = p.read.UntilFork(&kept, man.To, p.targetMS)
	} else { // Equal epochs prove nothing across a forced failover.
		last, err := p.m.lastKeptIndex(ctx, generation, g)
		if err != nil {
			return false, err
		}
		p.read = p.read.through(last)
	}
	_, err = p.read.replay(ctx, man, p.targetMS, func(*replog.Entry) error { return nil })
	if errors.Is(err, replog.ErrGone) {
		return false, nil
	}
	return errors.Is(err, errAfterTarget), ignoreAfterTarget(err)
}

// timelineSince returns a group's timeline, which the saves' views extend back to an epoch if they can.
func (m *Manager) timelineSince(epoch uint64, view *tenant.View, groupID uint32, saves []candidate) timeline.Timeline {
	kept := timeline.Current(view, groupID)
	for _, c := range saves {
		if !kept.BeginsAfter(epoch) {
			break
		}
		if save, err := Open(m.cfg.FS, c.dir); err == nil { // A pruned or damaged save only leaves the timeline shorter.
			kept.Extend(timeline.Archived(save.view, groupID))
		}
	}
	return kept
}

// linkLog hard-links the candidate's log segments into the working directory, so that log retention can't delete them.
// It reads the store's own directory first, and autosaves/ second. Retention links a segment into autosaves/ before
// removing it from the store's directory, so this order misses no segment.
func (p *PointInTime) linkLog(c *candidate) error {
	fs, to := p.m.cfg.FS, p.m.restorePath(restoreLogDir)
	if err := errors.Join(fs.RemoveAll(to), fs.MkdirAll(to, 0o700)); err != nil {
		return err
	}
	dirs := []string{p.m.disk.scheduledPath(c.generation, scheduledLogDir)}
	if c.current {
		dirs = slices.Insert(dirs, 0, fs.PathJoin(p.m.disk.StorePath(c.generation), "log"))
	}
	for _, dir := range dirs {
		names, err := fs.List(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for _, name := range names {
			if fs.PathBase(name) != name || !replog.IsSegment(name) {
				continue
			}
			link := fs.PathJoin(to, name)
			if !missing(fs, link) {
				continue
			}
			// ErrNotExist means that retention removed the segment after linking it into autosaves/.
			if err := fs.Link(fs.PathJoin(dir, name), link); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// epochOf returns the epoch of the entry at index, or 0 if it isn't known. starts lists the first entry of each epoch.
func epochOf(starts []replog.EpochStart, index uint64) uint64 {
	for _, t := range slices.Backward(starts) {
		if t.Index <= index {
			return t.Epoch
		}
	}
	return 0
}
