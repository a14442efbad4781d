package backupjob

import (
	"math"
	"testing"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// seen is one step of a metadata series: a view at revision, whose only namespace was last modified at revision changed.
type seen struct {
	sinceMS, atMS     int64
	revision, changed uint64
}

func (s seen) step(t *testing.T) tenant.Step {
	change, err := new(tenant.Assembler).Add(&atollpb.ViewFrame{
		Full: true, Last: true, Revision: s.revision, Cluster: &atollpb.ClusterInfo{ClusterId: "c"},
		Namespaces: []*atollpb.Namespace{{Id: 1, Name: "n", ModifiedRevision: s.changed}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return tenant.Step{SinceMS: s.sinceMS, AtMS: s.atMS, Changes: []*tenant.Change{change}}
}

// In all cases the backup has revision 10 and was made at time 100, and the restore targets time 500.
func TestViewAtPointInTime(t *testing.T) {
	type series struct {
		untilMS int64
		steps   []seen
	}
	base := seen{0, 50, 10, 10}
	for name, c := range map[string]struct {
		stored   []series
		need     uint64
		revision uint64
		knownMS  int64
	}{
		"nothing is stored":                   {nil, 12, 10, 100},
		"an idle cluster":                     {[]series{{900, []seen{base}}}, 10, 10, 500},
		"the series ends early":               {[]series{{300, []seen{base, {200, 200, 11, 11}}}}, 10, 11, 300},
		"changes before and after":            {[]series{{900, []seen{base, {500, 500, 11, 11}, {501, 501, 12, 12}}}}, 10, 11, 500},
		"the data needs a view seen later":    {[]series{{900, []seen{base, {502, 502, 11, 11}, {503, 503, 12, 12}}}}, 11, 11, 500},
		"an outage with a change":             {[]series{{900, []seen{base, {400, 600, 11, 11}}}}, 10, 10, 400},
		"an outage with a failover":           {[]series{{900, []seen{base, {400, 600, 11, 10}}}}, 10, 10, 500},
		"an outage with both":                 {[]series{{900, []seen{base, {400, 600, 11, 10}, {400, 601, 12, 12}}}}, 10, 10, 400},
		"another node saw the outage":         {[]series{{900, []seen{base, {400, 600, 12, 12}}}, {900, []seen{{0, 60, 10, 10}, {450, 450, 11, 11}, {550, 550, 12, 12}}}}, 10, 11, 500},
		"a restart without a change":          {[]series{{300, []seen{base}}, {900, []seen{{0, 700, 11, 10}}}}, 10, 10, 500},
		"a change between two series":         {[]series{{300, []seen{base}}, {900, []seen{{0, 700, 11, 11}}}}, 10, 10, 300},
		"the data needs a view after the gap": {[]series{{300, []seen{base}}, {900, []seen{{0, 700, 12, 12}}}}, 11, 12, 300},
		"the metadata was put back":           {[]series{{300, []seen{base, {200, 200, 12, 12}}}, {900, []seen{{0, 400, 10, 10}, {450, 450, 11, 11}, {600, 600, 13, 13}}}}, 11, 11, 500},
		"a node that lags behind the backup":  {[]series{{900, []seen{{0, 50, 9, 9}}}}, 10, 10, 100},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			repo, err := openRepo(Config{}, t.TempDir(), 1)
			must(err)
			must(repo.Claim(t.Context(), "c"))
			for _, s := range c.stored {
				var steps []tenant.Step
				for _, one := range s.steps {
					steps = append(steps, one.step(t))
				}
				data, err := tenant.EncodeSteps(steps)
				must(err)
				must(repo.NewMetadataSeries(s.steps[0].atMS).Append(t.Context(), data, s.untilMS, backup.LogEnd{}))
			}
			list, err := repo.ListMetadataSeries(t.Context(), 100)
			must(err)
			search := viewSearch{repo: repo, atMS: 500, need: c.need, view: base.step(t).Changes[0].View(), knownMS: 100}
			must(search.run(t.Context(), list))
			if got := search.view.Revision(); got != c.revision || search.knownMS != c.knownMS || search.broken != nil {
				t.Errorf("revision %d, known until %d, %v; want %d until %d", got, search.knownMS, search.broken, c.revision, c.knownMS)
			}
		})
	}
}

// The archived log ends with entry 10, at the time 1000.
func TestMissingTail(t *testing.T) {
	const hour = 3_600_000
	for name, c := range map[string]struct {
		end     backup.LogEnd
		toMS    int64
		missing bool
	}{
		"the node stopped within a step": {backup.LogEnd{Index: 20, AtMS: 61_000}, math.MaxInt64, false},
		"it went on for an hour":         {backup.LogEnd{Index: 20, AtMS: hour}, math.MaxInt64, true},
		"it was idle for an hour":        {backup.LogEnd{Index: 10, AtMS: hour}, math.MaxInt64, false},
		"the point in time was reached":  {backup.LogEnd{Index: 20, AtMS: hour}, 1000, false},
	} {
		err := missingTail(10, []backup.Series{{LogEnds: []backup.LogEnd{c.end}}}, 1000, c.toMS)
		if (err != nil) != c.missing {
			t.Errorf("%s: %v", name, err)
		}
	}
}
