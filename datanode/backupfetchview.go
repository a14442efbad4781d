package datanode

import (
	"cmp"
	"context"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// viewSearch finds the view of a moment in the stored metadata, beginning with the view of a backup.
//
// The view must contain every change up to the moment (P3), and be at least what the data needs (P1). It should contain no later change,
// since that may be the deletion which the restore is meant to undo. Each series tells what one node saw. Series may overlap, and there
// may be times that none covers, or in which its node didn't hear from the metadata service. A change from such a time can't be placed
// before or after a moment within it. The search then keeps the earlier view, and knownMS says up to when that one is right. If namespaces,
// tokens and settings are the same at both ends, as after a restart, the time between counts as known.
type viewSearch struct {
	repo *backup.Repo
	atMS int64  // the moment, in Unix milliseconds
	need uint64 // the revision that the data needs

	view    *tenant.View
	knownMS int64 // view lacks no change up to this time; at most atMS
	later   bool  // the data needed a view that may have changes from after the moment, so knownMS can't grow any more
	broken  error // an object that couldn't be read, if the search has ended early
}

func (s *viewSearch) done() bool {
	return s.view.Revision() >= s.need && (s.knownMS >= s.atMS || s.later)
}

func (s *viewSearch) knownUntil(ms int64) {
	if !s.later {
		s.knownMS = max(s.knownMS, min(ms, s.atMS))
	}
}

// run reads as much of the series as it needs. They are ordered by their start.
func (s *viewSearch) run(ctx context.Context, list []backup.Series) error {
	for _, series := range list {
		if s.done() {
			break
		}
		if err := s.read(ctx, series); unreadable(err) {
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

func (s *viewSearch) read(ctx context.Context, series backup.Series) error {
	var v *tenant.View
	for _, object := range series.Objects {
		data, err := s.repo.ReadMetadata(ctx, object)
		if err != nil {
			return err
		}
		steps, err := tenant.DecodeSteps(data)
		for i := 0; err == nil && i < len(steps); i++ {
			first := v == nil
			if v, err = v.Apply(steps[i]); err != nil {
				break
			}
			// A series that began after all that is known replaces the view, whatever its revision: a metadata directory that was put
			// back uses revisions and namespace ids a second time, for other tenants.
			if first && s.knownMS < series.StartMS && series.StartMS <= s.atMS {
				s.view = v
				s.knownUntil(series.StartMS)
			}
			if !s.take(steps[i], v) {
				return nil
			}
		}
		if err != nil {
			return &backup.Damaged{Object: object, What: "can't be read: " + err.Error()}
		}
	}
	if v != nil && v.Revision() >= s.view.Revision() {
		s.knownUntil(series.UntilMS)
	}
	return series.Missing
}

// take considers a step and the view after it, and reports whether the rest of the series can matter.
func (s *viewSearch) take(step tenant.Step, v *tenant.View) bool {
	if v.Revision() <= s.view.Revision() {
		return true
	}
	if step.AtMS <= s.atMS {
		s.view = v
		s.knownUntil(step.AtMS)
		return true
	}
	s.knownUntil(step.SinceMS)
	if s.done() {
		return false
	}
	same := v.SameTenants(s.view)
	if s.view.Revision() < s.need {
		s.view, s.later = v, s.later || !same
		return true
	}
	return same
}

// withoutPurged removes the namespaces, with their tokens, that the log has purged and that a view still has as living ones. That happens
// where the deletion wasn't stored. They would be served as empty, to tokens that the deletion had revoked.
func withoutPurged(v *tenant.View, purged []uint64) (*tenant.View, error) {
	f := &atollpb.ViewFrame{FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true} // the deletion's revision is at least that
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
