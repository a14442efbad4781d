package tenant

import "errors"

var errFrozen = errors.New("this node accepts no more updates of its metadata history, because its region is being promoted")

// Freeze makes Install refuse the lineages that began at or before a revision. It waits for an install in progress. 0 lifts the
// restriction. The setting is not stored.
func (s *Views) Freeze(beganRevision uint64) {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.frozen.Store(beganRevision)
}

// Frozen reports whether only a later lineage can replace the current view.
func (s *Views) Frozen() bool { return s.isFrozen(s.Current()) }

func (s *Views) isFrozen(v *View) bool {
	frozen := s.frozen.Load()
	return frozen != 0 && v.Claim().GetBeganRevision() <= frozen
}
