package replication

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The primary and its replicas continuously compare checksums of their rows, one key range at a time, to detect copies
// that differ for any reason (guarantee P10). Log entries contain the rows themselves, so all nodes have the same bytes
// at the same log index. Both sides therefore take a snapshot at the same index:
//
//   - The primary takes its snapshot at a time when its last applied entry is also the last one in its log, so no later
//     entry has been sent to a follower.
//   - It inserts a comparison request into each follower's stream directly after that entry. The follower's applier
//     pauses there just long enough to take its own snapshot.
//   - Each side computes the checksum of the next range in the background, while writes, replication and reads
//     continue. The follower receives the primary's checksum later, and compares the two.
//
// A difference doesn't show which copy is right, so nothing is replaced. The replica reports the difference until a
// complete pass over all rows finds none, and an operator decides what to do.
const (
	compareBytes          = 1 << 20 // Target size of a range, if the configured rate allows at least one such range per second.
	compareEveryMin       = 50 * time.Millisecond
	compareWaitMax        = time.Minute // How long the primary waits for a lagging follower before it starts the next range.
	standbyCompareWaitMax = time.Second // The same for a standby, whose link must not hold up the comparison of the others.
	compareTries          = 50          // Attempts to take a snapshot while all of the log is applied.
	// Assumed bytes per row. A range is also limited by row count, because small rows cost more per byte.
	comparedRow = 128
)

// DiffersMessage is what a replica logs for each range that differs from the primary's.
const DiffersMessage = "this replica's data differs from the primary's at the same entry; it is not known which copy is right"

// comparison is the primary's request and result for one key range.
type comparison struct {
	store   *store.Store // The index of the request refers to its log.
	request *atollpb.Comparison
	done    chan struct{} // Closed once result is set. result stays nil if the rows couldn't be read.
	result  *atollpb.Compared
	began   time.Time
	sent    atomic.Bool // Whether the request was sent to at least one follower.
}

// waitsFor reports whether the next comparison must wait for a follower.
func (c *comparison) waitsFor(k *followerState) bool {
	limit := compareWaitMax
	if k.standby.Load() {
		limit = standbyCompareWaitMax
	}
	return k.compared.Load() != c && time.Since(c.began) < limit
}

// comparer runs on the primary, and periodically has the replicas compare the checksum of a key range with the
// primary's. Only its goroutine uses the fields.
type comparer struct {
	m         *Member
	size      uint64       // Size of the next range, in bytes.
	store     *store.Store // The store that the current pass reads.
	from      []byte       // The key at which the next range begins.
	namespace uint64       // The namespace whose counters were compared last.
}

// run compares the primary's rows with the replicas' until ctx ends, at rate bytes per second. For a higher rate it
// prefers more key ranges to larger ranges, because each range needs a snapshot, which pins write buffers while it is
// read.
func (c *comparer) run(ctx context.Context, rate int64) {
	if rate == 0 {
		return
	}
	interval := max(compareEveryMin, time.Second*compareBytes/time.Duration(max(rate, compareBytes)))
	for range retry.Ticks(ctx, interval) {
		since := time.Second
		if last := c.m.source.comparing.Load(); last != nil {
			since = min(since, time.Since(last.began))
		}
		c.size = max(1, uint64(float64(rate)*since.Seconds()))
		c.compareNextRange(ctx)
	}
}

// compareNextRange compares the checksum of the next key range with the followers. It does nothing without followers, or while the
// previous range's result has yet to be sent to a follower.
func (c *comparer) compareNextRange(ctx context.Context) {
	o := c.m.source
	o.mu.Lock()
	s, last := o.store, o.comparing.Load()
	idle := len(o.followers) == 0
	for k := range o.followers {
		idle = idle || last != nil && last.waitsFor(k)
	}
	o.mu.Unlock()
	if s == nil || idle || s.FirstCorruption() != nil {
		return
	}
	if s != c.store {
		c.store = s
		c.from = nil
	} else if last != nil && !last.sent.Load() { // Every follower was already past the request's index, so repeat the range.
		c.from = last.request.GetFrom()
	}
	snapshot, now := c.startComparison(ctx, s)
	if snapshot == nil {
		return
	}
	defer snapshot.Close()
	defer close(now.done)
	d, err := snapshot.Digest(ctx, now.request.GetFrom(), now.request.GetRows(), now.request.GetBytes())
	if err != nil {
		return // The store logs any damage that it finds.
	}
	c.from = d.To
	now.result = &atollpb.Compared{Id: now.request.GetId(), Sum: d.Sum, Rows: d.Rows, To: d.To, Counters: countersOf(snapshot.Counters)}
}

// startComparison takes a snapshot and publishes the request that asks followers to take theirs at the same index. It retries
// until the snapshot's entry is the last in the log, so that no later entry can precede the request in a stream.
//
// The request is published before that check, so a follower may receive a request from a failed attempt. Each attempt
// therefore has its own id.
func (c *comparer) startComparison(ctx context.Context, s *store.Store) (*store.ChecksumSnapshot, *comparison) {
	c.namespace = c.nextNamespace()
	for range compareTries {
		id := c.m.source.comparisons.Add(1)
		var now *comparison
		snapshot, err := s.NewChecksumSnapshot(c.namespace, func(index uint64) bool {
			now = &comparison{store: s, done: make(chan struct{}), began: time.Now(), request: &atollpb.Comparison{
				Index: index, From: c.from, Rows: max(1, c.size/comparedRow), Bytes: c.size, NamespaceId: c.namespace, Id: id,
			}}
			c.m.source.comparing.Store(now) // Publish first, so that a sender that reads a later entry sees the request.
			return s.Log().State().Last == index
		})
		if err != nil {
			close(now.done)
			c.m.cfg.Logger.Warn("can't compare rows with the replicas", "err", err)
		}
		if snapshot != nil || err != nil {
			return snapshot, now
		}
		c.m.source.comparing.Store(nil)
		if !retry.Sleep(ctx, time.Millisecond) {
			break
		}
	}
	return nil, nil
}

// nextNamespace returns the id of the shard after c.namespace, wrapping around. It returns 0 if there are no
// namespaces.
func (c *comparer) nextNamespace() uint64 {
	v := c.m.cfg.Views.Current()
	return cmp.Or(v.ShardIDAfter(c.namespace), v.ShardIDAfter(0))
}

func countersOf(c store.Counters) []int64 { return []int64{c.Keys, c.Bytes, c.Expires, c.Timed} }

// sendComparison asks the follower to checksum a key range, once the stream has reached the index at which the primary
// took its snapshot. It sends the primary's own checksum when that is ready, possibly in a later call.
func (f *sender) sendComparison(m *Member) error {
	c := m.source.comparing.Load()
	if c == nil || f.follower.compared.Load() == c {
		return nil
	}
	at := c.request.GetIndex()
	switch {
	case f.comparison == c:
	case c.store != f.store: // It is from before a full sync, and this log has other entries at its index.
		f.follower.compared.Store(c)
		return nil
	case at > f.next-1: // The stream has not reached the request's index yet.
		return nil
	case at < f.next-1: // The stream began after the request's index.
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

// followerComparer runs on a replica. It compares checksums of key ranges with the checksums that the primary sends on
// one log stream.
type followerComparer struct {
	in             *receiver
	snapshots      chan rangeSnapshot
	primaryResults chan rangeDigest

	lastRequest *atollpb.Comparison // Only the goroutine in receiveMessages uses this field.
}

// rangeDigest is the primary's or the replica's checksum of a key range. The two are paired by the request pointer and
// not by the request's id, because earlier releases may reuse an id for a retry at a later entry.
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

// run computes the checksums of the snapshots that the applier takes, and compares them with the primary's results.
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

// snapshotIfRequested takes a snapshot if the primary has asked for a checksum of a key range, and the store has
// reached the requested index. It is called between the application of two entries.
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
		if in.comparison == request { // Otherwise the primary has sent its next request meanwhile.
			in.comparison = nil
		}
	}()
	// The store of an unfinished full sync may hold rows from beyond its applied index.
	if in.store != in.f.m.current.Load() || at != request.GetIndex() {
		return
	}
	snapshot, err := in.store.NewChecksumSnapshot(request.GetNamespaceId(), func(uint64) bool { return true })
	if err != nil {
		in.store.SetReadOnlyIfCorrupt(err) // NoteDamage ignores errors that don't mean damage.
	}
	if snapshot == nil {
		return
	}
	select {
	case in.comparer.snapshots <- rangeSnapshot{request, snapshot}:
	default: // The comparer is still busy with earlier ranges, so skip this one.
		snapshot.Close()
	}
}

// differences records, on a replica, the key ranges whose checksums differed from the primary's.
type differences struct {
	mu          sync.Mutex
	round       int // Number of ranges that differed in the current pass over all rows.
	last        int // Number of ranges that differed in the previous pass.
	description string

	compared uint64 // Number of ranges compared since the process started.
}

// compare compares the replica's and the primary's results for one range, and logs any difference. first is the key of
// the replica's first row in the range.
func (d *differences) compare(m *Member, request *atollpb.Comparison, mine, theirs *atollpb.Compared, first []byte) {
	rows := mine.GetSum() == theirs.GetSum() && mine.GetRows() == theirs.GetRows() && bytes.Equal(mine.GetTo(), theirs.GetTo())
	counters := slices.Equal(mine.GetCounters(), theirs.GetCounters())
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(request.GetFrom()) == 0 {
		d.last = d.round
		d.round = 0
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
		d.description = fmt.Sprintf("this replica's rows differ from the primary's in the range that starts at namespace %d, %s", ns, from)
		args = append(args, "namespace_id", ns, "from", from, "to_namespace_id", end, "to", to, "rows", mine.GetRows(), "primary_rows", theirs.GetRows())
	}
	if !counters {
		d.description = fmt.Sprintf("this replica's counters for namespace %d differ from the primary's", request.GetNamespaceId())
		args = append(args, "counters_of_namespace_id", request.GetNamespaceId(), "counters", mine.GetCounters(), "primary_counters", theirs.GetCounters())
	}
	m.cfg.Logger.Error(DiffersMessage, args...)
}

// Divergence describes how this replica's data was found to differ from the primary's. It returns "" if no difference is
// known.
func (m *Member) Divergence() string {
	m.differences.mu.Lock()
	defer m.differences.mu.Unlock()
	return m.differences.description
}

// counts returns the number of ranges compared since the process started, and the number that differed in the current
// and the previous pass.
func (d *differences) counts() (compared uint64, differing int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.compared, d.round + d.last
}

// reset forgets the differences. It is called when a full sync replaces the data, or this node becomes the primary.
func (d *differences) reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.round = 0
	d.last = 0
	d.description = ""
}
