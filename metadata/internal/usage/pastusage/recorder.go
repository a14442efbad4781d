package pastusage

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// BusiestMax is the number of namespaces in a frame.
	BusiestMax = 100
	// TrackedMax is the number of namespaces whose usage is summed during a long step, to find the busiest of the whole step.
	TrackedMax = 1000
)

// Subject is a namespace, a data node or, if it is zero, the cluster.
type Subject struct {
	Node      string
	Namespace uint64
	// CreatedMs keeps a namespace from inheriting the past usage of another, if restored metadata gives out an id again.
	CreatedMs int64
}

// SubjectOf returns the subject of a namespace.
func SubjectOf(n *atollpb.Namespace) Subject { return Subject{Namespace: n.Id, CreatedMs: n.CreatedMs} }

// key returns the subject's key in a frame.
func (s Subject) key() string {
	switch {
	case s.Namespace != 0:
		return fmt.Sprintf("ns/%d/%d", s.Namespace, s.CreatedMs)
	case s.Node != "":
		return "node/" + s.Node
	}
	return "cluster"
}

// Recorder sums the points of consecutive steps into the frames of each resolution. Only Writer is safe for concurrent use.
type Recorder struct {
	writer uint64
	open   []*openFrame // One for each resolution, the finest first.
}

type openFrame struct {
	step  time.Duration
	start time.Time
	sums  map[Subject]*atollpb.UsagePoint
}

// NewRecorder returns a Recorder with a new writer id.
func NewRecorder() *Recorder {
	var id [8]byte
	_, _ = rand.Read(id[:]) // It never fails.
	r := &Recorder{writer: binary.BigEndian.Uint64(id[:])}
	for _, period := range resolutions() {
		r.open = append(r.open, &openFrame{step: period.Step})
	}
	return r
}

// Writer returns the id in the Recorder's frames.
func (r *Recorder) Writer() uint64 { return r.writer }

// Tracked returns the namespaces that are being summed. The next step should have their points, even if they are idle in it.
func (r *Recorder) Tracked() map[uint64]struct{} {
	ids := map[uint64]struct{}{}
	for _, frame := range r.open {
		for subject := range frame.sums {
			if subject.Namespace != 0 {
				ids[subject.Namespace] = struct{}{}
			}
		}
	}
	return ids
}

// Record adds the points of the next step, and returns the new version of each frame that contains the step.
func (r *Recorder) Record(start time.Time, points map[Subject]*atollpb.UsagePoint) *atollpb.UsageBatch {
	batch := &atollpb.UsageBatch{}
	for _, open := range r.open {
		open.add(start, points)
		frame := &atollpb.UsageFrame{
			AtMs: open.start.UnixMilli(), StepMs: open.step.Milliseconds(), Writer: r.writer, UntilMs: start.Add(Step).UnixMilli(),
			Points: map[string][]byte{},
		}
		for _, subject := range open.selectSubjects() {
			frame.Points[subject.key()], _ = proto.Marshal(open.sums[subject]) // A message without strings can't be invalid.
		}
		batch.Frames = append(batch.Frames, frame)
	}
	return batch
}

func (f *openFrame) add(at time.Time, points map[Subject]*atollpb.UsagePoint) {
	if start := at.Truncate(f.step); !start.Equal(f.start) {
		f.start = start
		f.sums = make(map[Subject]*atollpb.UsagePoint, len(points))
	}
	for subject, p := range points {
		sum := f.sums[subject]
		if sum == nil {
			sum = newPoint()
			f.sums[subject] = sum
		}
		extend(sum, p)
	}
}

// selectSubjects returns the cluster, the nodes and the busiest namespaces. It drops the namespaces beyond TrackedMax.
func (f *openFrame) selectSubjects() (selected []Subject) {
	type load struct {
		Subject
		nanos, commands, bytes uint64
	}
	loads := make([]load, 0, len(f.sums))
	for subject, p := range f.sums {
		if subject.Namespace == 0 {
			selected = append(selected, subject)
		} else {
			loads = append(loads, load{subject, p.Activity.ExecutionNs, p.Activity.Commands, p.Bytes})
		}
	}
	slices.SortFunc(loads, func(a, b load) int {
		return cmp.Or(cmp.Compare(b.nanos, a.nanos), cmp.Compare(b.commands, a.commands), cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.Namespace, b.Namespace))
	})
	for rank, l := range loads {
		if rank < BusiestMax {
			selected = append(selected, l.Subject)
		} else if rank >= TrackedMax {
			delete(f.sums, l.Subject)
		}
	}
	return selected
}
