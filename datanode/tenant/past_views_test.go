package tenant

import (
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// scheduled returns a Views at revision 10, confirmed by the metadata service, of a cluster that has a backup schedule.
func scheduled(t testing.TB, format uint64) *Views {
	s, c := open(t, vfs.NewMem()), full(t, 10)
	c.cluster.FormatVersion, c.cluster.Backups = format, &atollpb.BackupSchedule{Place: "/backups"}
	install(t, s, c)
	s.markCurrent()
	return s
}

// replayed encodes and decodes the steps of h, and applies them to v.
func replayed(t *testing.T, v *View, h History) *View {
	t.Helper()
	data, err := EncodeSteps(h.Steps)
	if err != nil {
		t.Fatal(err)
	}
	steps, err := DecodeSteps(data)
	for i := 0; err == nil && i < len(steps); i++ {
		if steps[i].SinceMS != h.Steps[i].SinceMS || steps[i].AtMS != h.Steps[i].AtMS {
			t.Errorf("step %d has other times", i)
		}
		v, err = v.Apply(steps[i])
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestPastViewsLeadToTheView(t *testing.T) {
	if _, ok := scheduled(t, 2).History(0); ok {
		t.Error("a cluster of format version 2 has past views to store")
	}
	s := scheduled(t, 3)
	install(t, s, nth(t, 1), nth(t, 2))
	first, _ := s.History(0)
	v := replayed(t, nil, first)
	install(t, s, nth(t, 3))
	second, _ := s.History(first.Revision)
	if v = replayed(t, v, second); !first.Whole || second.Whole || len(second.Steps) != 1 || dump(v) != dump(s.Current()) {
		t.Errorf("%+v and %+v make\n%s", first, second, dump(v))
	}

	s.past.trim(second.Steps[0].AtMS + pastAgeMax.Milliseconds() + 1)
	install(t, s, nth(t, 4))
	late, _ := s.History(first.Revision)
	if !late.Whole || len(late.Steps) != 2 || dump(replayed(t, nil, late)) != dump(s.Current()) {
		t.Errorf("after the steps were dropped: %+v", late)
	}
}

// A change that arrives after an outage happened at some time since the node last heard from the metadata service.
func TestPastViewsAfterAnOutage(t *testing.T) {
	v := scheduled(t, 3).Current()
	var h pastViews
	h.markCurrent(v, 1000)
	h.record(v, []*Change{nth(t, 1)}, 2000)
	h.record(v, []*Change{nth(t, 2)}, 60_000)
	if live, late := h.steps[0], h.steps[1]; live.SinceMS != 2000 || late.SinceMS != 1000 || late.AtMS != 60_000 {
		t.Errorf("the steps are %+v", h.steps)
	}
}

func FuzzSteps(f *testing.F) {
	seed, err := EncodeSteps([]Step{{AtMS: 1, Changes: []*Change{full(f, 10)}}, {SinceMS: 1, AtMS: 2, Changes: []*Change{nth(f, 1)}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Add(seed[:len(seed)/2])
	f.Add(seed[:headerBytes+5])
	f.Fuzz(func(t *testing.T, data []byte) {
		steps, err := DecodeSteps(data)
		var v *View
		for i := 0; err == nil && i < len(steps); i++ {
			v, err = v.Apply(steps[i])
		}
	})
}
