package replication

import "time"

// RestoreWindow returns the earliest moment from which this node's automatic saves and log reach the present, or the zero time if there is none.
// It may be a second old.
func (m *Member) RestoreWindow() time.Time {
	if ms := m.saver.windowMS.Load(); ms != 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}

// updateWindow updates RestoreWindow. Saves of earlier generations don't count: a full sync has left a gap after their logs.
func (a *scheduler) updateWindow() {
	list, err := a.m.disk.scheduledSaves()
	if err != nil { // step reports it
		return
	}
	s, ms := a.m.current.Load(), int64(0)
	for _, g := range list {
		if s != nil && g.Generation == a.m.generationOf(s) && len(g.Saves) > 0 {
			ms = g.Saves[0].Made.UnixMilli()
		}
	}
	a.m.saver.windowMS.Store(ms)
}
