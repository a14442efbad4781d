package raftfsm

import (
	"testing"
)

// A backup schedule is stored as given, and an empty destination removes it.
func TestScheduleBackups(t *testing.T) {
	m := newCluster(t)
	hourly := ScheduleBackups{Place: "s3://host/bucket", EveryMs: 3_600_000, KeepLast: 24, KeepDaily: 7}
	first := m.do(&hourly)
	if got := m.State().Cluster().GetBackups(); got.GetPlace() != hourly.Place || got.GetEveryMs() != hourly.EveryMs || got.GetKeepDaily() != 7 || got.GetSetMs() == 0 {
		t.Errorf("the schedule is %v", got)
	}
	if again := m.do(&hourly); again.Revision != first.Revision && m.State().Cluster().GetModifiedRevision() != first.Revision {
		t.Error("the same one was set anew")
	}
	for _, bad := range []ScheduleBackups{
		{Place: "/b", EveryMs: 1000, KeepLast: 1}, {Place: "/b", EveryMs: 1 << 62, KeepLast: 1}, {Place: "/b", EveryMs: 60_000}, {Place: "/b", EveryMs: 60_000, KeepLast: 1, KeepWeekly: 1 << 40},
	} {
		m.refused(CodeInvalid, &bad)
	}
	requireFormat5(t, &ScheduleBackups{MetaRecipient: "age1"})
	m.do(&ScheduleBackups{})
	if got := m.State().Cluster().GetBackups(); got != nil {
		t.Errorf("after its end there is %v", got)
	}
}
