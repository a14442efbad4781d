// Package pastusage keeps the past usage of the cluster, its data nodes and its namespaces. A Store holds the last hour of each active
// namespace in the leader's memory. A Recorder turns each of its steps into frames, which have only the busiest namespaces. Every
// metadata node keeps 30 days of frames in an Archive, and stores that in Files.
//
// Time is divided into steps. A namespace stores a point only for a step in which it ran commands or changed its size,
// so an idle namespace costs nothing. To tell an idle step from one about which nothing is known, a Store also records
// how much of each step every node's reports have covered. Rates are divided by that time and not by the length of the
// step, so they are right for the step in progress, and for a step in which reports were lost.
//
// A step has a point only if a member of the namespace's group reported during it, or any node if the namespace has been
// moved.
package pastusage

import (
	"container/list"
	"maps"
	"math"
	"slices"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// Step is the interval that one point covers, and Span is how far back a Store goes.
	Step, Span = 30 * time.Second, time.Hour
	// BytesMax bounds the memory of all namespaces' points. A namespace that is active all the time takes 8 kB. The map
	// that finds the series doesn't shrink, so a few MiB more can remain after a burst of very many active namespaces.
	BytesMax = 48 << 20

	steps = int32(Span / Step)
	// seriesBytes is the memory of a series without its points: the struct, its list element and its slot in the map.
	seriesBytes = 216
)

// Size is the size of a namespace.
type Size struct{ Keys, Bytes uint64 }

// Sample is what one report of one node says about a namespace.
type Sample struct {
	Activity *atollpb.NamespaceActivity // Nil if there was none.
	Size     Size
	Owner    bool  // Size is authoritative. Otherwise it is used only until an authoritative size is known.
	Before   *Size // The authoritative size before this report; nil if it is unknown.
	// Placement, unless it is zero, is what Lookup returns from now on.
	Placement Placement
}

// Placement says that a group owns the whole namespace at a revision of the metadata.
type Placement struct {
	Revision uint64
	Group    uint32
}

type point struct {
	step                            int32
	commands, hits, misses, limited uint32
	nanos, diskRead, logged         float32
	evicted                         uint32
	meanNs, p99Ns                   float32 // Of the commands that ended in the step.
	size                            Size
}

// series is the past usage of one namespace.
type series struct {
	id     uint64
	from   int32   // The first step about which the series knows.
	before Size    // The size before the first point.
	points []point // Oldest first, and never empty.
	// The latencies of the last point. Its mean and p99 are set when it is read or gets a successor. Nil if there never were any.
	latencies *buckets
	placement Placement
}

func (s *series) last() *point { return &s.points[len(s.points)-1] }

// indexAt returns the index of the last point that is not after step, or 0 if there is none.
func (s *series) indexAt(step int32) int {
	i := max(len(s.points)-1, 0)
	for i > 0 && s.points[i].step > step {
		i--
	}
	return i
}

// summarizeLatencies sets the mean and the p99 of the last point.
func (s *series) summarizeLatencies() {
	if s.latencies != nil {
		p := s.last()
		meanNs, p99Ns := s.latencies.summarize(uint64(p.nanos))
		p.meanNs, p.p99Ns = float32(meanNs), float32(p99Ns)
	}
}

func (s *series) bytes() int {
	n := seriesBytes + cap(s.points)*int(unsafe.Sizeof(point{}))
	if s.latencies != nil {
		n += int(unsafe.Sizeof(*s.latencies))
	}
	return n
}

// coverage holds the milliseconds that a node's reports have covered in each recent step, in a ring.
type coverage [steps]struct {
	step int32
	ms   uint32
}

func (c *coverage) atStep(step int32) uint32 {
	if c == nil || c[step%steps].step != step {
		return 0
	}
	return c[step%steps].ms
}

// Store holds the series of all active namespaces. It is not safe for concurrent use.
type Store struct {
	bytesMax, bytes int
	byID            map[uint64]*list.Element
	byActivity      list.List // Of *series, the least recently active first.
	nodes           map[string]*coverage
	pending         map[int32]map[string]*nodeStep // By step and node, until TakeStep.
	step            int32                          // The latest step. It never decreases, even if the clock is set back.
	// The last step of any series that was dropped. Up to this step, having no series doesn't prove that a namespace
	// was idle.
	dropped int32
}

// New returns an empty Store whose points take at most bytesMax bytes.
func New(bytesMax int) *Store {
	return &Store{bytesMax: bytesMax, byID: map[uint64]*list.Element{}, nodes: map[string]*coverage{}, pending: map[int32]map[string]*nodeStep{}}
}

func stepOf(t time.Time) int32 { return int32(t.UnixMilli() / Step.Milliseconds()) }

// IsAheadOf reports whether the Store has seen a time that is more than a step after now.
func (h *Store) IsAheadOf(now time.Time) bool { return h.step > stepOf(now)+1 }

// advance moves to the step of now, and drops what has become older than Span.
func (h *Store) advance(now time.Time) {
	if stepOf(now) <= h.step {
		return
	}
	h.step = stepOf(now)
	for h.byActivity.Len() > 0 && h.byActivity.Front().Value.(*series).last().step <= h.step-steps {
		h.dropOldest()
	}
	maps.DeleteFunc(h.pending, func(step int32, _ map[string]*nodeStep) bool { return step <= h.step-steps })
	maps.DeleteFunc(h.nodes, func(_ string, c *coverage) bool {
		for _, slot := range c {
			if slot.step > h.step-steps {
				return false
			}
		}
		return true
	})
}

func (h *Store) dropOldest() {
	s := h.byActivity.Remove(h.byActivity.Front()).(*series)
	delete(h.byID, s.id)
	h.bytes, h.dropped = h.bytes-s.bytes(), max(h.dropped, s.last().step)
}

// RecordCoverage records that a node has reported all its activity during the last ms milliseconds.
func (h *Store) RecordCoverage(now time.Time, node string, ms uint32) {
	h.advance(now)
	c := h.nodes[node]
	if c == nil {
		c = new(coverage)
		h.nodes[node] = c
	}
	slot := &c[h.step%steps]
	slot.step, slot.ms = h.step, add(c.atStep(h.step), uint64(ms))
}

// Lookup reports whether a namespace has a series, and returns its last Placement. If it has, Add ignores a sample's Before.
func (h *Store) Lookup(now time.Time, id uint64) (_ Placement, found bool) {
	h.advance(now)
	if e := h.byID[id]; e != nil {
		return e.Value.(*series).placement, true
	}
	return Placement{}, false
}

// Add records a sample. If that exceeds the Store's memory, the least recently active namespaces lose their series.
func (h *Store) Add(now time.Time, id uint64, in Sample) {
	h.advance(now)
	e := h.byID[id]
	if e == nil {
		if in.Activity == nil && (!in.Owner || in.Before == nil || *in.Before == in.Size) {
			return
		}
		s := &series{id: id, from: h.step, before: in.Size}
		if in.Before != nil {
			s.from, s.before = min(h.dropped+1, h.step), *in.Before
		}
		s.points = []point{{step: h.step, size: s.before}}
		e = h.byActivity.PushBack(s)
		h.byID[id], h.bytes = e, h.bytes+s.bytes()
	} else if in.Activity == nil && (!in.Owner || e.Value.(*series).last().size == in.Size) {
		return
	}
	s := e.Value.(*series)
	h.byActivity.MoveToBack(e)
	h.bytes -= s.bytes()
	p, a := s.findOrAppendPoint(h.step), in.Activity
	if len(a.GetLatencies()) > 0 {
		if s.latencies == nil {
			s.latencies = new(buckets)
		}
		s.latencies.add(a.Latencies)
	}
	h.bytes += s.bytes()
	p.commands, p.nanos = add(p.commands, a.GetCommands()), p.nanos+float32(a.GetExecutionNs())
	p.hits, p.misses, p.limited = add(p.hits, a.GetHits()), add(p.misses, a.GetMisses()), add(p.limited, a.GetLimited())
	p.diskRead, p.logged, p.evicted = p.diskRead+float32(a.GetDiskReadBytes()), p.logged+float32(a.GetLoggedBytes()), add(p.evicted, a.GetEvictedKeys())
	if in.Owner {
		p.size = in.Size
	}
	if in.Placement != (Placement{}) {
		s.placement = in.Placement
	}
	for h.bytes > h.bytesMax {
		h.dropOldest()
	}
}

// findOrAppendPoint returns the point of the latest step, and appends it if it is new.
func (s *series) findOrAppendPoint(step int32) *point {
	if s.last().step == step {
		return s.last()
	}
	next := point{step: step, size: s.last().size}
	s.summarizeLatencies()
	if s.latencies != nil {
		clear(s.latencies[:])
	}
	for len(s.points) > 0 && s.points[0].step <= step-steps {
		s.before = s.points[0].size
		s.points = slices.Delete(s.points, 0, 1)
	}
	if n := len(s.points); n == cap(s.points) { // append would grow beyond the number of steps
		s.points = append(slices.Grow([]point(nil), min(2*n, int(steps))), s.points...)
	}
	s.points = append(s.points, next)
	return s.last()
}

// add returns a+b, or the largest uint32 if the sum is larger.
func add(a uint32, b uint64) uint32 {
	return uint32(min(uint64(a)+min(b, math.MaxUint32), math.MaxUint32))
}

// Query names a namespace and what the caller knows about it.
type Query struct {
	ID      uint64
	Created time.Time
	Primary string    // The primary of the group that owns the namespace.
	Members []string  // The group's other nodes.
	Moved   time.Time // When the namespace last moved, or zero. For the time before that, the reports of any node count.
	Size    *Size     // The current size; nil if it is unknown.
}

// Points returns a namespace's past usage, oldest first. A step has no point if nothing is known about it.
func (h *Store) Points(now time.Time, q Query) []*atollpb.UsagePoint {
	h.advance(now)
	return h.pointsBetween(q, h.step-steps+1, h.step)
}

// PointAt returns a namespace's point of one step, or nil if nothing is known about it.
func (h *Store) PointAt(now time.Time, q Query, start time.Time) *atollpb.UsagePoint {
	h.advance(now)
	if points := h.pointsBetween(q, stepOf(start), stepOf(start)); len(points) > 0 {
		return points[0]
	}
	return nil
}

func (h *Store) pointsBetween(q Query, first, last int32) (out []*atollpb.UsagePoint) {
	s := &series{from: h.dropped + 1}
	if e := h.byID[q.ID]; e != nil {
		s = e.Value.(*series)
		s.summarizeLatencies()
	} else if q.Size != nil {
		s.before = *q.Size
	} else {
		return nil
	}
	var anyNode []string
	if !q.Moved.IsZero() && stepOf(q.Moved) >= first {
		anyNode = slices.Collect(maps.Keys(h.nodes))
	}
	size, points := s.before, s.points[s.indexAt(first):]
	for step := max(s.from, first); step <= last; step++ {
		var p point
		for len(points) > 0 && points[0].step <= step {
			if size = points[0].size; points[0].step == step {
				p = points[0]
			}
			points = points[1:]
		}
		// Most commands run on the primary, so the step in progress is measured by its reports alone.
		ms := h.nodes[q.Primary].atStep(step)
		if step < h.step {
			members := q.Members
			if anyNode != nil && step <= stepOf(q.Moved) {
				members = anyNode
			}
			for _, node := range members {
				ms = max(ms, h.nodes[node].atStep(step))
			}
		}
		if ms == 0 || p.step == 0 && step < stepOf(q.Created) {
			continue
		}
		out = append(out, &atollpb.UsagePoint{
			AtMs: int64(step) * Step.Milliseconds(), CoveredMs: ms, Keys: size.Keys, Bytes: size.Bytes,
			LatencyMeanNs: uint64(p.meanNs), LatencyP99Ns: uint64(p.p99Ns),
			Activity: &atollpb.NamespaceActivity{
				Commands: uint64(p.commands), ExecutionNs: uint64(p.nanos), Hits: uint64(p.hits), Misses: uint64(p.misses), Limited: uint64(p.limited),
				DiskReadBytes: uint64(p.diskRead), LoggedBytes: uint64(p.logged), EvictedKeys: uint64(p.evicted),
			},
		})
	}
	return out
}
