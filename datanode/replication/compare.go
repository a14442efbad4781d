package replication

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The rows of the primary and of its replicas are compared, a range at a time, so that two copies that differ are found whatever the reason
// (P10). Entries carry rows, so all nodes have the same bytes at the same entry. Both sides therefore look at their rows at one entry:
//
//   - The primary takes its look between two entries, while its log ends with the one that it shows. Nothing behind that was sent to anybody.
//   - It asks each follower between the same two entries of the stream. The follower's applier stops there for as long as it takes to open a look.
//   - Each side digests the range that begins where the last one has ended, behind: writes, entries and reads go on. The follower gets the
//     primary's digest later, and compares.
//
// A difference doesn't tell who is right. Nothing is replaced: the replica says so until a whole round has found no difference, and an operator decides.
const (
	compareBytes    = 1 << 20 // of a range, where the rate allows at least one a second
	compareEveryMin = 50 * time.Millisecond
	compareWaitMax  = time.Minute // for a follower that is behind
	compareTries    = 50          // for a moment between two entries
	comparedRow     = 128         // bytes; a digest is bounded by rows of this size too, since small ones cost more
)

// DiffersMessage is what a replica logs for each range that differs from the primary's.
const DiffersMessage = "this replica's data differs from the primary's at the same entry: which of the two is right isn't known"

// comparison is one range that the primary has looked at.
type comparison struct {
	request *atollpb.Comparison
	done    chan struct{} // closed once found is there; found is nil if the rows couldn't be read
	result  *atollpb.Compared
	began   time.Time
	sent    atomic.Bool // a follower was
}

// comparer is the primary's side of comparisons. Only its goroutine uses the fields.
type comparer struct {
	m         *Member
	size      uint64       // bytes of a range
	store     *store.Store // that the round is of
	from      []byte       // where the next range begins
	namespace uint64       // whose counters were compared last
}

// run compares rate bytes a second. A higher rate makes more ranges and not only larger ones, since a snapshot pins write buffers while it is read.
func (c *comparer) run(ctx context.Context, rate int64) {
	if rate == 0 {
		return
	}
	tick := time.NewTicker(max(compareEveryMin, time.Second*compareBytes/time.Duration(max(rate, compareBytes))))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			since := time.Second
			if last := c.m.source.comparing.Load(); last != nil {
				since = min(since, time.Since(last.began))
			}
			c.size = max(1, uint64(float64(rate)*since.Seconds()))
			c.step(ctx)
		}
	}
}

// step compares the next range, unless a follower has not answered for the last one.
func (c *comparer) step(ctx context.Context) {
	o := c.m.source
	o.mu.Lock()
	s, last := o.store, o.comparing.Load()
	idle := len(o.followers) == 0
	for k := range o.followers {
		idle = idle || last != nil && k.compared.Load() != last && time.Since(last.began) < compareWaitMax
	}
	o.mu.Unlock()
	if s == nil || idle || s.Damaged() != nil {
		return
	}
	if s != c.store {
		c.store, c.from = s, nil
	} else if last != nil && !last.sent.Load() { // all were further already
		c.from = last.request.GetFrom()
	}
	snapshot, now := c.snapshot(ctx, s)
	if snapshot == nil {
		return
	}
	defer snapshot.Close()
	defer close(now.done)
	d, err := snapshot.Digest(ctx, now.request.GetFrom(), now.request.GetRows(), now.request.GetBytes())
	if err != nil {
		return // damage is logged where it is found
	}
	c.from = d.To
	now.result = &atollpb.Compared{Id: now.request.GetId(), Sum: d.Sum, Rows: d.Rows, To: d.To, Counters: countersOf(snapshot.Counters)}
}

// snapshot takes a snapshot while the log ends with the last applied entry, so that later entries are sent after the request. The request is published before
// that is checked, and a follower may get one that is then withdrawn. Each attempt therefore has its own id.
func (c *comparer) snapshot(ctx context.Context, s *store.Store) (*store.ChecksumSnapshot, *comparison) {
	c.namespace = c.nextNamespace()
	for range compareTries {
		id := c.m.source.comparisons.Add(1)
		var now *comparison
		snapshot, err := s.Look(c.namespace, func(index uint64) bool {
			now = &comparison{done: make(chan struct{}), began: time.Now(), request: &atollpb.Comparison{
				Index: index, From: c.from, Rows: max(1, c.size/comparedRow), Bytes: c.size, NamespaceId: c.namespace, Id: id,
			}}
			c.m.source.comparing.Store(now) // first: whoever reads a later entry from the log sees it
			return s.Log().State().Last == index
		})
		if snapshot != nil || err != nil {
			if err != nil {
				close(now.done)
				c.m.cfg.Logger.Warn("can't compare rows with the replicas", "err", err)
			}
			return snapshot, now
		}
		c.m.source.comparing.Store(nil)
		select {
		case <-ctx.Done():
			return nil, nil
		case <-time.After(time.Millisecond):
		}
	}
	return nil, nil
}

// nextNamespace returns the one after the last, 0 if there is none.
func (c *comparer) nextNamespace() uint64 {
	var ids []uint64
	if v := c.m.cfg.Views.Current(); v != nil {
		for n := range v.AllNamespaces() {
			ids = append(ids, n.ID)
		}
	}
	if len(ids) == 0 {
		return 0
	}
	slices.Sort(ids)
	i, _ := slices.BinarySearch(ids, c.namespace+1)
	return ids[i%len(ids)]
}

func countersOf(c store.Counters) []int64 { return []int64{c.Keys, c.Bytes, c.Expires, c.Timed} }

// sendComparison sends the primary's question where the next entry would come, and what it has found later.
func (f *sender) sendComparison(m *Member) error {
	c := m.source.comparing.Load()
	if c == nil || f.follower.compared.Load() == c {
		return nil
	}
	at := c.request.GetIndex()
	switch {
	case f.comparison == c:
	case at > f.next-1: // it comes to that
		return nil
	case at < f.next-1: // it was further already when it began to follow
		f.follower.compared.Store(c)
		return nil
	default:
		if err := f.sendLog(m); err != nil {
			return err
		}
		f.comparison = c
		c.sent.Store(true)
		if err := f.sendHeartbeat(m, &atollpb.SourceHeartbeat{Compare: c.request}); err != nil {
			return err
		}
	}
	select {
	case <-c.done:
		f.follower.compared.Store(c)
		if c.result != nil {
			return f.sendHeartbeat(m, &atollpb.SourceHeartbeat{Compared: c.result})
		}
	default:
	}
	return nil
}

// followerComparer is a stream's side of comparisons on a replica.
type followerComparer struct {
	in             *receiver
	snapshots      chan rangeSnapshot
	primaryResults chan rangeDigest // the primary's

	lastRequest *atollpb.Comparison // only the stream's receiver uses it
}

// rangeDigest is one side's result for a request. Results are paired by the request and not by its id, since earlier releases repeat a withdrawn request
// at a later entry under the same id.
type rangeDigest struct {
	request *atollpb.Comparison
	result  *atollpb.Compared
}

func newFollowerComparer(in *receiver) *followerComparer {
	return &followerComparer{in: in, snapshots: make(chan rangeSnapshot, 1), primaryResults: make(chan rangeDigest, 1)}
}

type rangeSnapshot struct {
	request  *atollpb.Comparison
	snapshot *store.ChecksumSnapshot
}

// run digests what the applier has looked at, and compares it with what the primary has found.
func (c *followerComparer) run(ctx context.Context) {
	var mine, theirs rangeDigest
	var first []byte
	for {
		if mine.request != nil && mine.request == theirs.request {
			c.in.f.m.differences.compare(c.in.f.m, mine.request, mine.result, theirs.result, first)
			mine, theirs = rangeDigest{}, rangeDigest{}
		}
		select {
		case <-ctx.Done():
			select {
			case l := <-c.snapshots:
				l.snapshot.Close()
			default:
			}
			return
		case l := <-c.snapshots:
			d, err := l.snapshot.Digest(ctx, l.request.GetFrom(), l.request.GetRows(), l.request.GetBytes())
			l.snapshot.Close()
			mine = rangeDigest{}
			if err == nil {
				first, mine = d.First, rangeDigest{l.request, &atollpb.Compared{Sum: d.Sum, Rows: d.Rows, To: d.To, Counters: countersOf(l.snapshot.Counters)}}
			}
		case theirs = <-c.primaryResults:
		}
	}
}

// snapshotIfRequested is called by the applier between two entries.
func (in *receiver) snapshotIfRequested() {
	in.mu.Lock()
	request := in.comparison
	in.mu.Unlock()
	at := in.store.Applied().Index
	if request == nil || at < request.GetIndex() {
		return
	}
	defer func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		if in.comparison == request { // else the primary has asked its next question meanwhile
			in.comparison = nil
		}
	}()
	if in.store != in.f.m.current.Load() || at != request.GetIndex() { // a full sync under way shows more than it has come to
		return
	}
	snapshot, err := in.store.Look(request.GetNamespaceId(), func(uint64) bool { return true })
	if err != nil {
		in.store.NoteDamage(err) // if it is
	}
	if snapshot == nil {
		return
	}
	select {
	case in.comparer.snapshots <- rangeSnapshot{request, snapshot}:
	default: // the last one takes long
		snapshot.Close()
	}
}

// differences is what comparisons have found on a replica.
type differences struct {
	mu          sync.Mutex
	round       int // ranges that differed since the round began
	last        int // in the round before
	description string

	compared uint64 // ranges since the start
}

// compare compares two digests of one range, whose first row here is first.
func (d *differences) compare(m *Member, request *atollpb.Comparison, mine, theirs *atollpb.Compared, first []byte) {
	rows := mine.GetSum() == theirs.GetSum() && mine.GetRows() == theirs.GetRows() && bytes.Equal(mine.GetTo(), theirs.GetTo())
	counters := slices.Equal(mine.GetCounters(), theirs.GetCounters())
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(request.GetFrom()) == 0 {
		d.last, d.round = d.round, 0
	}
	d.compared++
	if rows && counters {
		if d.round+d.last == 0 {
			d.description = ""
		}
		return
	}
	d.round++
	ns, from := store.DescribeRow(first)
	end, to := store.DescribeRow(theirs.GetTo())
	args := []any{"index", request.GetIndex()}
	if !rows {
		d.description = fmt.Sprintf("its rows differ from the primary's: namespace %d, %s", ns, from)
		args = append(args, "namespace_id", ns, "from", from, "to_namespace_id", end, "to", to, "rows", mine.GetRows(), "primary_rows", theirs.GetRows())
	}
	if !counters {
		d.description = fmt.Sprintf("its counters of namespace %d differ from the primary's", request.GetNamespaceId())
		args = append(args, "counters_of_namespace_id", request.GetNamespaceId(), "counters", mine.GetCounters(), "primary_counters", theirs.GetCounters())
	}
	m.cfg.Logger.Error(DiffersMessage, args...)
}

// Differs says in words that this replica's data was found to differ from the primary's, empty if it wasn't.
func (m *Member) Differs() string {
	m.differences.mu.Lock()
	defer m.differences.mu.Unlock()
	return m.differences.description
}

// counts returns how many ranges were compared since the start, and how many differ.
func (d *differences) counts() (compared uint64, differing int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.compared, d.round + d.last
}

// reset is called where the data is replaced, or is the primary's own from now on.
func (d *differences) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.round, d.last, d.description = 0, 0, ""
}
