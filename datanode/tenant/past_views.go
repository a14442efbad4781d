package tenant

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// Limits of the past views in memory. Beyond them, the oldest changes are merged into the base view.
const (
	pastStepsMax = 16 << 10
	pastItemsMax = 128 << 10
	pastAgeMax   = 25 * time.Hour // Longer than the longest interval between log uploads to a backup.

	stepsMagic = "ATOLVHIS"
)

// Step holds the view changes that the node installed together, and when they happened. Times are Unix milliseconds of
// the node's clock.
type Step struct {
	// The changes happened between SinceMS and AtMS. The two are equal while the node is connected to the metadata
	// service. After an outage, SinceMS is the last time at which the node's view was known to be current.
	SinceMS, AtMS int64
	Changes       []*Change
}

func (s Step) recordCount() (n int) {
	for _, c := range s.Changes {
		n += c.recordCount()
	}
	return n
}

// pastViews holds the recent changes of the view, for backups. Every node records the changes while a backup schedule
// exists. A node that takes over the backups can then upload the changes that its predecessor missed.
type pastViews struct {
	base        *View // The view before the first step. Nil if nothing is recorded.
	baseMS      int64
	steps       []Step
	items       int
	confirmedMS int64 // When the view was last known to be current, or 0 if not since the process started.
}

// record appends the changes that have produced the view v.
func (p *pastViews) record(v *View, changes []*Change, nowMS int64) {
	if p.base == nil || !keepsPastViews(v) {
		*p = pastViews{confirmedMS: p.confirmedMS} // Recording starts when the view is next confirmed to be current.
		return
	}
	step := Step{SinceMS: nowMS, AtMS: nowMS, Changes: changes}
	if nowMS-p.confirmedMS > watchSilenceMax.Milliseconds() {
		step.SinceMS = p.confirmedMS
	}
	p.steps = append(p.steps, step)
	p.items += step.recordCount()
	p.trim(nowMS)
}

// markCurrent notes that v is the metadata service's current view.
func (p *pastViews) markCurrent(v *View, nowMS int64) {
	p.confirmedMS = nowMS
	if p.base == nil && keepsPastViews(v) {
		p.base = v
		p.baseMS = nowMS
	}
	p.trim(nowMS)
}

func keepsPastViews(v *View) bool {
	return v != nil && feature.ArchivedViews.EnabledAt(v.FormatVersion()) && v.cluster.GetBackups() != nil
}

func (p *pastViews) exceedsLimits(nowMS int64) bool {
	if len(p.steps) == 0 {
		return false
	}
	tooOld := nowMS-p.steps[0].AtMS > pastAgeMax.Milliseconds()
	return tooOld || len(p.steps) > pastStepsMax || p.items > pastItemsMax
}

// trim merges the oldest steps into the base view, until the rest is within the limits.
func (p *pastViews) trim(nowMS int64) {
	for p.exceedsLimits(nowMS) {
		oldest := p.steps[0]
		base, err := p.base.Apply(oldest)
		if err != nil {
			panic(err) // Unreachable: Install has applied the same changes to the same view.
		}
		p.steps[0] = Step{}
		p.base = base
		p.baseMS = oldest.AtMS
		p.steps = p.steps[1:]
		p.items -= oldest.recordCount()
	}
}

// markCurrent notes that everything the metadata service has sent is installed.
func (s *Views) markCurrent() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.past.markCurrent(s.Current(), time.Now().UnixMilli())
}

// History holds past views, as a sequence of changes with their times. It includes every change up to UntilMS.
type History struct {
	Whole    bool // The first step is a full view. Otherwise the steps continue from the requested revision.
	Steps    []Step
	Revision uint64 // The view's revision after the last step.
	UntilMS  int64
}

// History returns the past views, as the changes after revision, which must come from an earlier call. If revision is 0
// or no longer retained, the result begins with the oldest retained view in full. ok is false unless the cluster has a
// backup schedule and at least format version 3.
func (s *Views) History(revision uint64) (h History, ok bool) {
	s.mu.Lock()
	all := s.past
	h = History{Steps: slices.Clone(all.steps), UntilMS: all.confirmedMS}
	current := s.Current()
	s.mu.Unlock()
	if all.base == nil {
		return History{}, false
	}
	h.Revision = current.revision
	h.Whole = revision < all.base.revision
	if h.Whole {
		h.Steps = slices.Insert(h.Steps, 0, Step{AtMS: all.baseMS, Changes: []*Change{all.base.FullChange()}})
		return h, true
	}
	h.Steps = slices.DeleteFunc(h.Steps, func(step Step) bool { return step.Changes[len(step.Changes)-1].Revision <= revision })
	return h, true
}

// Apply returns the view that results from applying the step's changes to v. v may be nil if the step holds a full
// view. The errors are ErrGap, ErrOtherCluster and ErrIncomplete.
func (v *View) Apply(step Step) (_ *View, err error) {
	for _, c := range step.Changes {
		v, err = v.apply(c)
		if err != nil {
			return nil, err
		}
	}
	return v, nil
}

// SameTenants reports whether two views of one cluster have the same namespaces, tokens and settings. It ignores nodes
// and groups, because a restored cluster gets its own.
func (v *View) SameTenants(other *View) bool {
	settings := func(c *atollpb.ClusterInfo) *atollpb.ClusterInfo {
		c = proto.CloneOf(c)
		c.ModifiedRevision = 0
		c.MetadataNodes = nil
		c.Authorities = nil
		c.Backups = nil
		c.Lineage = nil
		return c
	}
	a, b := v.FullChange(), other.FullChange()
	return proto.Equal(settings(a.cluster), settings(b.cluster)) &&
		slices.EqualFunc(a.namespaces, b.namespaces, func(x, y *Namespace) bool { return x.ID == y.ID && x.ModifiedRevision == y.ModifiedRevision }) &&
		slices.EqualFunc(a.tokens, b.tokens, func(x, y *Token) bool { return x.ID == y.ID && x.ModifiedRevision == y.ModifiedRevision })
}

// EncodeSteps serializes steps for a backup. The result starts with the same kind of header as view.log. Each step
// follows as SinceMS and AtMS, 8 bytes each, and one record with the step's frames. The times have no checksum, so the
// caller must add one.
func EncodeSteps(steps []Step) (b []byte, err error) {
	le := binary.LittleEndian
	b = appendHeader(nil, stepsMagic)
	for _, step := range steps {
		b = le.AppendUint64(le.AppendUint64(b, uint64(step.SinceMS)), uint64(step.AtMS))
		b, err = appendRecord(b, changeFrames(step.Changes))
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

// DecodeSteps reads what EncodeSteps has returned. Errors are ErrDamage, ErrFormat and ErrFrames.
func DecodeSteps(b []byte) (steps []Step, err error) {
	const name, timesBytes = "the history of metadata changes", 16
	if err := checkHeader(b, stepsMagic, name); err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	for b = b[headerBytes:]; len(b) > 0; {
		body, rest, ok := record(b[min(timesBytes, len(b)):])
		if !ok {
			return nil, fmt.Errorf("%w: %s has an invalid record", ErrDamage, name)
		}
		step := Step{SinceMS: int64(le.Uint64(b)), AtMS: int64(le.Uint64(b[8:]))}
		var a Assembler
		err := a.addFramesFromRecord(body, func(c *Change) error {
			step.Changes = append(step.Changes, c)
			return nil
		})
		if err != nil {
			return nil, err
		}
		if a.change != nil || len(step.Changes) == 0 {
			return nil, fmt.Errorf("%w: %s ends with an incomplete change", ErrDamage, name)
		}
		steps = append(steps, step)
		b = rest
	}
	return steps, nil
}
