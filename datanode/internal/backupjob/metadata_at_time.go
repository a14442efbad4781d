package backupjob

import (
	"cmp"
	"context"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// viewSearch finds the metadata view that was current at a target time. It starts from the view in a backup, and reads
// the archived metadata forward.
//
// The result must contain every change up to the target time, so that revoked tokens stay revoked (guarantee P3). It
// must also be at least as new as the data requires (guarantee P1). It should contain no later change, because a later
// change may be the deletion that the restore is meant to undo.
//
// Each backup.Series records the views that one node saw. Series may overlap. There may also be gaps: times that no
// series covers, or in which the node was cut off from the metadata service. If the target time is in a gap, a change
// made in that gap may be before or after the target time. The search then keeps the earlier view, and knownMS says
// until when that view is known to be right. A gap doesn't matter if namespaces, tokens and settings are the same at
// both of its ends, as after a restart.
//
// The search passes over the views that a promotion has abandoned, as the replay of the log passes over that region's writes.
type viewSearch struct {
	repo   *backup.Repo
	latest *tenant.View // The result of latestView.
	atMS   int64        // The target time, in Unix milliseconds.
	need   uint64       // The lowest revision that the data requires.

	base    *tenant.View // The view with which the search began.
	view    *tenant.View
	knownMS int64 // The view has every change up to this time, which is at most atMS.
	later   bool  // The data required a view that may have changes from after atMS, so knownMS can no longer advance.
	broken  error // Why an object couldn't be read, if that ended the search early.

	// unordered is the newest view that may be from before or after atMS, or nil. The search passes over such a view if only its
	// groups and nodes differ.
	unordered *tenant.View
}

// hadEpoch reports whether a group is known to have been in an epoch at the target time, provided that the search is done.
func (s *viewSearch) hadEpoch(groupID uint32, epoch uint64) bool {
	if s.unordered != nil && s.unordered.Group(groupID).GetEpoch() > epoch {
		return false
	}
	return s.view.Group(groupID).GetEpoch() == epoch
}

func (s *viewSearch) noteUnordered(v *tenant.View) {
	if s.unordered == nil || v.Revision() > s.unordered.Revision() {
		s.unordered = v
	}
}

func (s *viewSearch) done() bool {
	return s.view.Revision() >= s.need && (s.knownMS >= s.atMS || s.later)
}

func (s *viewSearch) advanceKnownTime(ms int64) {
	if !s.later {
		s.knownMS = max(s.knownMS, min(ms, s.atMS))
	}
}

// run reads the backed-up sequences of views until the search is done. The list must be sorted by start time.
func (s *viewSearch) run(ctx context.Context, list []backup.Series) error {
	s.base = cmp.Or(s.base, s.view)
	for _, series := range list {
		if s.done() {
			break
		}
		if err := s.readSeries(ctx, series); unreadable(err) {
			s.broken = cmp.Or(s.broken, err)
		} else if err != nil {
			return err
		}
	}
	if s.done() {
		s.broken = nil
	}
	return nil
}

func (s *viewSearch) readSeries(ctx context.Context, series backup.Series) error {
	var previous *tenant.View
	for change, err := range viewsOf(ctx, s.repo, series) {
		if err != nil {
			return err
		}
		v := change.view
		isFirst := previous == nil
		if !isFirst && s.missedPromotion(previous, change) {
			return nil
		}
		previous = v
		if end := branchEndOf(s.latest, v, lineage.Promotion); end.abandons(v, change.step.AtMS) {
			if s.view.Revision() == end.revision {
				s.advanceKnownTime(end.atMS)
			}
			continue
		}
		if !s.namesData(v) {
			return nil
		}
		// A series that starts after knownMS replaces the view even if its revision is lower. When the metadata
		// directory is replaced by an older copy, revisions and namespace ids are reused for other tenants.
		if isFirst && s.knownMS < series.StartMS && series.StartMS <= s.atMS {
			s.view = v
			s.advanceKnownTime(series.StartMS)
		}
		if !s.considerChange(change.step, v) {
			return nil
		}
	}
	if previous != nil && previous.Revision() >= s.view.Revision() {
		if end := branchEndOf(s.latest, previous, lineage.Promotion); previous.Revision() <= end.revision {
			s.advanceKnownTime(min(series.UntilMS, end.atMS))
		}
	}
	return series.Missing
}

// missedPromotion reports whether a series' node was still following a replaced region at the target time. The series then says nothing
// about that time.
func (s *viewSearch) missedPromotion(previous *tenant.View, next viewChange) bool {
	promotedMS := branchEndOf(s.latest, previous, lineage.Promotion).atMS
	return promotedMS <= s.atMS && s.atMS < next.step.AtMS
}

// namesData reports whether the ids in the backup's rows mean the same in v as in the backup's own view.
func (s *viewSearch) namesData(v *tenant.View) bool {
	base, other := s.base.Claim(), v.Claim()
	if base.GetHistoryId() != other.GetHistoryId() && s.need >= other.GetBeganRevision() && other.GetBeganRevision() > base.GetRevision() {
		return true // The log has continued in the later lineage.
	}
	return lineage.SameIDs(base, other, min(s.need, s.base.Revision(), v.Revision()))
}

// considerChange considers one recorded change of the view, where v is the view after that change. It reports whether later
// changes in the same series can still affect the result.
func (s *viewSearch) considerChange(step tenant.Step, v *tenant.View) bool {
	if v.Revision() <= s.view.Revision() {
		return true
	}
	if step.AtMS <= s.atMS {
		s.view = v
		s.advanceKnownTime(step.AtMS)
		return true
	}
	s.advanceKnownTime(step.SinceMS)
	if s.done() {
		return false
	}
	s.noteUnordered(v)
	same := v.SameTenants(s.view)
	if s.view.Revision() < s.need {
		s.view, s.later = v, s.later || !same
		return true
	}
	return same
}

// withoutPurged returns v without the namespaces whose data the log has erased but which v still lists as live, and
// without their tokens. The mismatch arises if a deletion never reached the backed-up metadata. Such namespaces would
// otherwise be served as empty, to tokens that the deletion revoked.
func withoutPurged(v *tenant.View, purged []uint64) (*tenant.View, error) {
	// The real deletion had at least this revision.
	f := &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true}
	for _, id := range purged {
		if n := v.Namespace(id); n == nil || n.Deleted() {
			continue
		}
		f.RemovedNamespaces = append(f.RemovedNamespaces, id)
		for token := range v.Tokens(id) {
			f.RemovedTokens = append(f.RemovedTokens, token.ID)
		}
	}
	if len(f.RemovedNamespaces) == 0 {
		return v, nil
	}
	change, err := new(tenant.Assembler).Add(f)
	if err != nil {
		return nil, err
	}
	return v.Apply(tenant.Step{Changes: []*tenant.Change{change}})
}
