package tenant

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// Bounds of the history in memory. Older steps are folded into its base view.
const (
	historySteps = 16 << 10
	historyItems = 128 << 10
	historyAge   = 25 * time.Hour // more than the longest interval at which the log is stored

	historyFormat = 3 // the cluster's format version that stores the history
	stepsMagic    = "ATOLVHIS"
)

// Step is one install of changes, with the time at which they happened. Times are Unix milliseconds of the node's clock.
type Step struct {
	// SinceMS equals AtMS while the node follows the metadata service. After an outage it is the last time at which the node's view
	// was known to be current: the changes happened at some time between the two.
	SinceMS, AtMS int64
	Changes       []*Change
}

func (s Step) items() (n int) {
	for _, c := range s.Changes {
		n += c.items()
	}
	return n
}

// history holds the recent changes of the view, for backups. Every node records it while a backup schedule exists, so
// that a node that takes over the backups can store the changes that the previous node missed.
type history struct {
	base        *View // nil: nothing is recorded
	baseMS      int64
	steps       []Step
	items       int
	confirmedMS int64 // when the view was last known to be current; 0: not since the start
}

// record notes that changes have led to v.
func (h *history) record(v *View, changes []*Change, nowMS int64) {
	if h.base == nil || !keepsHistory(v) {
		*h = history{confirmedMS: h.confirmedMS} // Recording starts with the next confirm.
		return
	}
	step := Step{SinceMS: nowMS, AtMS: nowMS, Changes: changes}
	if nowMS-h.confirmedMS > watchSilenceMax.Milliseconds() {
		step.SinceMS = h.confirmedMS
	}
	h.steps, h.items = append(h.steps, step), h.items+step.items()
	h.trim(nowMS)
}

// confirm notes that v is the metadata service's current view.
func (h *history) confirm(v *View, nowMS int64) {
	h.confirmedMS = nowMS
	if h.base == nil && keepsHistory(v) {
		h.base, h.baseMS = v, nowMS
	}
	h.trim(nowMS)
}

func keepsHistory(v *View) bool {
	return v != nil && v.Format() >= historyFormat && v.cluster.GetBackups() != nil
}

func (h *history) trim(nowMS int64) {
	for len(h.steps) > 0 && (len(h.steps) > historySteps || h.items > historyItems || nowMS-h.steps[0].AtMS > historyAge.Milliseconds()) {
		oldest := h.steps[0]
		base, err := h.base.Apply(oldest)
		if err != nil {
			panic(err) // Install has applied the same changes to the same view
		}
		h.steps[0] = Step{}
		h.base, h.baseMS, h.steps, h.items = base, oldest.AtMS, h.steps[1:], h.items-oldest.items()
	}
}

// confirm notes that everything the metadata service has sent is installed.
func (s *Views) confirm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history.confirm(s.Current(), time.Now().UnixMilli())
}

// History is a sequence of steps that includes every change up to UntilMS.
type History struct {
	Whole    bool // The first step is a full view. Otherwise the steps continue from the requested revision.
	Steps    []Step
	Revision uint64 // after the last step
	UntilMS  int64
}

// History returns the steps after a revision that an earlier call has returned. For revision 0, or one that is no longer retained, it
// begins with the oldest view that is. ok is false unless the cluster has a backup schedule and format version 3.
func (s *Views) History(revision uint64) (h History, ok bool) {
	s.mu.Lock()
	all := s.history
	h = History{Steps: slices.Clone(all.steps), UntilMS: all.confirmedMS}
	current := s.Current()
	s.mu.Unlock()
	if all.base == nil {
		return History{}, false
	}
	h.Revision, h.Whole = current.revision, revision < all.base.revision
	if h.Whole {
		h.Steps = slices.Insert(h.Steps, 0, Step{AtMS: all.baseMS, Changes: []*Change{all.base.Full()}})
		return h, true
	}
	h.Steps = slices.DeleteFunc(h.Steps, func(step Step) bool { return step.Changes[len(step.Changes)-1].Revision <= revision })
	return h, true
}

// Apply returns the view after a step. v may be nil if the step is a whole view. Errors are ErrGap, ErrOtherCluster and ErrIncomplete.
func (v *View) Apply(step Step) (_ *View, err error) {
	for _, c := range step.Changes {
		if v, err = v.apply(c); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// SameTenants reports whether two views of one cluster have the same namespaces, tokens and settings. Nodes and groups may differ: a
// restored cluster doesn't take those over.
func (v *View) SameTenants(other *View) bool {
	settings := func(c *atollpb.ClusterInfo) *atollpb.ClusterInfo {
		c = proto.CloneOf(c)
		c.ModifiedRevision, c.MetadataNodes, c.Authorities, c.Backups = 0, nil, nil, nil
		return c
	}
	a, b := v.Full(), other.Full()
	return proto.Equal(settings(a.cluster), settings(b.cluster)) &&
		slices.EqualFunc(a.namespaces, b.namespaces, func(x, y *Namespace) bool { return x.ID == y.ID && x.ModifiedRevision == y.ModifiedRevision }) &&
		slices.EqualFunc(a.tokens, b.tokens, func(x, y *Token) bool { return x.ID == y.ID && x.ModifiedRevision == y.ModifiedRevision })
}

// EncodeSteps returns the stored form of steps: the header of a view's files; for each step SinceMS and AtMS, 8 bytes each, and a record
// of its frames. The caller protects the times by a checksum.
func EncodeSteps(steps []Step) (b []byte, err error) {
	le := binary.LittleEndian
	b = appendHeader(nil, stepsMagic)
	for _, step := range steps {
		b = le.AppendUint64(le.AppendUint64(b, uint64(step.SinceMS)), uint64(step.AtMS))
		if b, err = appendRecord(b, changeFrames(step.Changes)); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// DecodeSteps reads what EncodeSteps has returned. Errors are ErrDamage, ErrFormat and ErrFrames.
func DecodeSteps(b []byte) (steps []Step, err error) {
	const name, timesBytes = "the history of views", 16
	if err := checkHeader(b, stepsMagic, name); err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	for b = b[headerBytes:]; len(b) > 0; {
		body, rest, ok := record(b[min(timesBytes, len(b)):])
		if !ok {
			return nil, fmt.Errorf("%w: record in %s", ErrDamage, name)
		}
		step := Step{SinceMS: int64(le.Uint64(b)), AtMS: int64(le.Uint64(b[8:]))}
		var a Assembler
		err := frames(body, func(f *atollpb.ViewFrame) error {
			c, err := a.Add(f)
			if c != nil {
				step.Changes = append(step.Changes, c)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		if a.change != nil || len(step.Changes) == 0 {
			return nil, fmt.Errorf("%w: unfinished change in %s", ErrDamage, name)
		}
		steps, b = append(steps, step), rest
	}
	return steps, nil
}
