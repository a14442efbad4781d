package pastusage

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// fullStep returns the point of a step in which each command took a nanosecond.
func fullStep(commands, keys uint64) *atollpb.UsagePoint {
	return &atollpb.UsagePoint{CoveredMs: 30_000, Keys: keys, Activity: &atollpb.NamespaceActivity{Commands: commands, ExecutionNs: commands}}
}

// record adds the steps from first to last as one writer. In each, the cluster has one command, and the step's number of keys.
func record(a *Archive, first, last int) {
	r := NewRecorder()
	for step := first; step <= last; step++ {
		a.Merge(at(step), r.Record(at(step), map[Subject]*atollpb.UsagePoint{{}: fullStep(1, uint64(step))}))
	}
}

// archived formats each point as step:commands/covered seconds:keys.
func archived(a *Archive, step int, subject Subject, name string) string {
	period, _ := PeriodNamed(name)
	var out []string
	for _, p := range a.Points(at(step), subject, period, Recent{}) {
		out = append(out, fmt.Sprintf("%d:%d/%d:%d", time.UnixMilli(p.AtMs).Sub(at(0))/Step, p.Activity.Commands, p.CoveredMs/1000, p.Keys))
	}
	return fmt.Sprint(out)
}

func (a *Archive) answer(inventory *atollpb.UsageInventory) (*atollpb.UsageBatch, error) {
	return a.MissingFrom(inventory), nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLeadersAddUpAtEachResolution(t *testing.T) {
	var first, second Archive
	record(&first, 8, 10)
	record(&second, 13, 14)
	for range 2 {
		must(t, first.Fetch(at(15), second.answer))
		must(t, second.Fetch(at(15), first.answer))
	}
	for name, want := range map[string]string{
		"1h": "[8:1/30:8 9:1/30:9 10:1/30:10 13:1/30:13 14:1/30:14]", "24h": "[0:2/60:9 10:3/90:14]", "7d": "[0:5/150:14]", "30d": "[0:5/150:14]",
	} {
		for _, a := range []*Archive{&first, &second} {
			if got := archived(a, 15, Subject{}, name); got != want {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
	}
	if batch := first.MissingFrom(second.Inventory()); proto.Size(batch) != 0 {
		t.Errorf("equal archives exchange %v", batch)
	}
}

// Namespace 1 is never among the busiest of a step, but it is the busiest of the hour.
func TestBusiestOfTheWholeStep(t *testing.T) {
	var a Archive
	r := NewRecorder()
	for step := range 20 {
		points := map[Subject]*atollpb.UsagePoint{{Namespace: 1}: fullStep(2, 0)}
		for i := range BusiestMax {
			points[Subject{Namespace: uint64(2 + step*BusiestMax + i)}] = fullStep(3, 0)
		}
		a.Merge(at(step), r.Record(at(step), points))
	}
	got := archived(&a, 20, Subject{Namespace: 1}, "1h") + archived(&a, 20, Subject{Namespace: 1}, "30d")
	if want := "[][0:40/600:0]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := archived(&a, 20, Subject{Namespace: 1, CreatedMs: 5}, "30d"); got != "[]" {
		t.Errorf("another namespace with the same id has the past usage %s", got)
	}
	if n := len(r.open[2].sums); n != TrackedMax {
		t.Errorf("%d namespaces are tracked", n)
	}
}

// fill gives an Archive more than a period of frames at each resolution, up to step 0, and more than MarksMax marks.
func fill(a *Archive, points map[string][]byte) {
	batch := &atollpb.UsageBatch{}
	for _, period := range resolutions() {
		for i := range period.steps() + 50 {
			atMs := at(0).Add(-time.Duration(i) * period.Step).UnixMilli()
			batch.Frames = append(batch.Frames, &atollpb.UsageFrame{AtMs: atMs, StepMs: period.Step.Milliseconds(), UntilMs: atMs + 1, Points: points})
		}
	}
	for i := range MarksMax + 50 {
		batch.Marks = append(batch.Marks, &atollpb.UsageMark{AtMs: at(-i).UnixMilli()})
	}
	a.Merge(at(0), batch)
}

func TestArchiveIsBounded(t *testing.T) {
	busy := &atollpb.UsagePoint{
		CoveredMs: 3_600_000, Keys: 1e9, Bytes: 1e12, LatencyMeanNs: 1e5, LatencyP99Ns: 1e7, ProcessorMs: 1e7, MemoryBytes: 1e10, DiskBytes: 1e12,
		Activity: &atollpb.NamespaceActivity{Commands: 1e8, ExecutionNs: 1e12, Hits: 1e8, Misses: 1e7, DiskReadBytes: 1e10, LoggedBytes: 1e10},
	}
	month, _ := PeriodNamed("30d")
	for nodes, wantWholeMonth := range map[int]bool{3: true, 400: true, 600: false} {
		points := map[Subject]*atollpb.UsagePoint{{}: busy}
		for i := range nodes {
			points[Subject{Node: fmt.Sprint("atoll-data-", i)}] = busy
		}
		for id := range uint64(10_000) {
			points[Subject{Namespace: 1 + id, CreatedMs: at(0).UnixMilli()}] = busy
		}
		var a Archive
		fill(&a, NewRecorder().Record(at(0), points).Frames[0].Points)
		bytes := 0
		for _, f := range a.allFrames() {
			bytes += f.bytes
		}
		kept := a.Points(at(0), Subject{}, month, Recent{})
		t.Logf("%d nodes: %d hours in %d MiB", nodes, len(kept), bytes>>20)
		if bytes+2*fileBytesMax > ArchiveBytesMax { // The marks, and a temporary file.
			t.Errorf("%d nodes take %d bytes", nodes, bytes)
		}
		if (len(kept) == 720) != wantWholeMonth || kept[len(kept)-1].AtMs != at(0).UnixMilli() {
			t.Errorf("%d nodes have %d points up to %v", nodes, len(kept), kept[len(kept)-1])
		}
		if marks, complete := a.Marks(at(0), month); len(marks) != MarksMax || complete {
			t.Errorf("%d marks, complete: %t", len(marks), complete)
		}
	}
}

func TestFetchContinuesAfterAPeerHasStopped(t *testing.T) {
	var peer, a Archive
	fill(&peer, nil)
	err := a.Fetch(at(0), func(inventory *atollpb.UsageInventory) (*atollpb.UsageBatch, error) {
		if len(inventory.Frames) > 0 {
			return nil, io.EOF
		}
		return peer.answer(inventory)
	})
	if n := len(a.allFrames()); !errors.Is(err, io.EOF) || n != batchBytes/blockBytes {
		t.Fatalf("%d frames have arrived: %v", n, err)
	}
	must(t, a.Fetch(at(0), peer.answer))
	if !proto.Equal(a.Inventory(), peer.Inventory()) {
		t.Error("the archives differ")
	}
}

func TestWrongClockNeitherErasesNorBlocks(t *testing.T) {
	const year = 365 * 2880
	var a Archive
	record(&a, 0, 0)
	record(&a, year, year+130)
	record(&a, 130, 130)
	if got, want := archived(&a, 131, Subject{}, "30d")+archived(&a, 131, Subject{}, "1h"), "[0:1/30:0 120:1/30:130][130:1/30:130]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A namespace is idle whenever this node leads, and grows in between.
func TestReturningLeaderKeepsRecordedSizes(t *testing.T) {
	var a Archive
	store, recorder := New(BytesMax), NewRecorder()
	subject := Subject{Namespace: 1}
	query := Query{ID: 1, Created: at(0), Primary: "a", Size: &Size{Keys: 5}}
	store.RecordCoverage(at(0), "a", 30_000)
	a.Merge(at(1), recorder.Record(at(0), map[Subject]*atollpb.UsagePoint{subject: store.PointAt(at(1), query, at(0))}))

	query.Size.Keys = 900
	store.RecordCoverage(at(10), "a", 1000)
	hour, _ := PeriodNamed("1h")
	var got []string
	for _, p := range a.Points(at(10), subject, hour, Recent{Writer: recorder.Writer(), Points: store.Points(at(10), query)}) {
		got = append(got, fmt.Sprintf("%dms:%d", p.CoveredMs, p.Keys))
	}
	if want := "[30000ms:5 1000ms:900]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
