package replication

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// recordingTransport keeps the chunk that is sent without waiting.
type recordingTransport struct {
	grpc.ServerStream
	full  bool
	chunk *atollpb.LogChunk
}

func (r *recordingTransport) TrySendMsg(m proto.Message) bool {
	if !r.full {
		r.chunk = proto.CloneOf(m.(*atollpb.SourceMessage).GetLog())
	}
	return !r.full
}

// directCase is a stream that has caught up, and the entry that the committer offers it.
type directCase struct {
	*sender
	m         *Member
	leader    *leaderState
	recording recordingTransport
	entry     replog.Entry
	demoted   chan struct{}
}

func newDirectCase(t *testing.T, primary *node) *directCase {
	s := primary.member.Store()
	last := s.Log().State().Last
	c := &directCase{m: primary.member, leader: primary.member.leader.Load(), demoted: make(chan struct{})}
	c.entry = replog.Entry{Kind: replog.KindData, Index: last + 1, MinRevision: 5}
	k := &followerState{demoted: c.demoted}
	k.ack.WrittenIndex = last
	k.ack.ViewRevision = 5
	var err error
	c.sender, err = newSender(nil, s, k, nil, last+1)
	must(t, err)
	c.transport = &c.recording
	return c
}

// offer reports whether the committer has sent the entry. It fails the test if the committer waits.
func (c *directCase) offer(t *testing.T) bool {
	body := append(replog.AppendHeader(nil, &c.entry), c.entry.Payload...)[replog.RecordHeader:]
	var returned atomic.Bool
	go func() {
		c.trySend(c.m, body)
		returned.Store(true)
	}()
	for range 1000 { // The bubble has one processor, and its clock doesn't advance while a goroutine waits for a mutex.
		runtime.Gosched()
	}
	if !returned.Load() {
		t.Error("the committer waits")
		return false
	}
	return c.recording.chunk != nil
}

func TestCommitterSendsOnlyWhatMayComeNext(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*directCase) (undo func())
		sent   bool
	}{
		"caught up":    {func(*directCase) func() { return nil }, true},
		"slow disk":    {func(c *directCase) func() { c.leader.mu.Lock(); return c.leader.mu.Unlock }, true},
		"busy sender":  {func(c *directCase) func() { c.mu.Lock(); return c.mu.Unlock }, false},
		"failed":       {func(c *directCase) func() { c.failed = true; return nil }, false},
		"full socket":  {func(c *directCase) func() { c.recording.full = true; return nil }, false},
		"behind":       {func(c *directCase) func() { c.entry.Index++; return nil }, false},
		"already sent": {func(c *directCase) func() { c.entry.Index--; return nil }, false},
		"few acks":     {func(c *directCase) func() { c.follower.ack.WrittenIndex -= directUnackedMax; return nil }, false},
		"large entry":  {func(c *directCase) func() { c.entry.Payload = make([]byte, directBytesMax); return nil }, false},
		"standby":      {func(c *directCase) func() { c.follower.standby.Store(true); return nil }, false},
		"view":         {func(c *directCase) func() { c.entry.MinRevision++; return nil }, false},
		"barrier":      {func(c *directCase) func() { c.follower.barriers.unsent.Raise(1, 1); return nil }, false},
		"checksum": {func(c *directCase) func() {
			c.m.source.comparing.Store(new(comparison))
			return func() { c.m.source.comparing.Store(nil) }
		}, false},
		"demoted": {func(c *directCase) func() { close(c.demoted); return nil }, false},
		"ended":   {func(c *directCase) func() { c.leader.end(); return nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				_, nodes := newGroup(t, "a")
				nodes[0].put(0, directUnackedMax)
				c := newDirectCase(t, nodes[0])
				next := c.next
				bubbletest.Wait()
				undo := test.change(c)
				sent := c.offer(t)
				if undo != nil {
					undo()
				}
				bubbletest.Wait()
				if sent != test.sent || sent != (c.next == next+1) || len(c.buf) > 0 {
					t.Errorf("sent: %t; the next entry was %d and is %d, with %d bytes buffered", sent, next, c.next, len(c.buf))
				}
			})
		})
	}
}

func TestCommitterAsksForTheLeaseAndTheFsync(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, nodes := newGroup(t, "a", "b")
		for _, durable := range []bool{false, true} {
			time.Sleep(time.Second)
			bubbletest.Wait()
			c := newDirectCase(t, nodes[0])
			if durable {
				c.leader.Appending(c.entry.Index)
			}
			c.offer(t)
			chunk := c.recording.chunk
			if chunk.GetAsked() != int64(c.leader.clock()) || chunk.GetSync() != durable || chunk.GetCommitIndex() != c.entry.Index-1 {
				t.Errorf("at %d, the chunk of entry %d is %v", c.leader.clock(), c.entry.Index, chunk)
			}
		}
	})
}

// The committer and the senders take turns at random, across segments of the log and changes of the view. No stream may break.
func TestCommitterAndSenderShareTheStream(t *testing.T) {
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b", "c")
		primary := nodes[0]
		streams := primary.follows.Load()
		write := func(i, size int, d store.Durability) (sentDirectly int64) {
			before := primary.sentDirectly.Load()
			_, err := primary.write(fmt.Sprint("k", i%50), strings.Repeat("v", size), d)
			must(t, err)
			return primary.sentDirectly.Load() - before
		}
		for d, want := range map[store.Durability]int64{store.Async: 0, store.Local: 0, store.Replicated: 2, store.Durable: 2} {
			time.Sleep(10 * time.Millisecond)
			bubbletest.Wait()
			if got := write(0, 10, d); got != want {
				t.Errorf("at durability %d, the committer has sent %d chunks, want %d", d, got, want)
			}
		}
		for i := range 400 {
			if random.IntN(20) == 0 {
				c.change(func() {}, primary) // Only the stream can give the replicas this view.
			}
			write(i, 1+random.IntN(1<<random.IntN(19)), store.Durability(random.IntN(int(store.Durabilities))))
		}
		eventually(t, "the replicas", func() bool { return nodes[1].equal(primary) && nodes[2].equal(primary) })
		if n := primary.follows.Load() - streams; n > 0 || len(primary.segments()) < 2 {
			t.Errorf("%d streams have broken, and the log has %d segments", n, len(primary.segments()))
		}
	})
}

// Without another write, the replicas learn of the commit from a heartbeat. The waiting reply is released once.
func TestCommitOfADirectChunkIsAnnounced(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, nodes := newGroup(t, "a", "b", "c")
		primary := nodes[0]
		for range 5 {
			time.Sleep(heartbeatEvery / 3)
			bubbletest.Wait()
			before := primary.replicated.Load()
			index, err := primary.write("k", "v", store.Replicated)
			must(t, err)
			time.Sleep(2 * commitLate)
			bubbletest.Wait()
			if applied, calls := nodes[1].member.Store().Applied().Index, primary.replicated.Load()-before; applied != index || calls != 1 {
				t.Errorf("after entry %d, a replica has applied entry %d, and Replicated was called %d times", index, applied, calls)
			}
		}
	})
}

func TestDirectConnectionWaitsForTheFormatVersion(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b")
		for _, step := range []struct {
			format uint64
			dials  int64
		}{{feature.DirectLog.Format() - 1, 0}, {feature.DirectLog.Format(), 1}} {
			c.change(func() { c.format = step.format }, nodes...)
			time.Sleep(4 * heartbeatEvery)
			_, err := nodes[0].write("k", "v", store.Replicated)
			must(t, err)
			if dials := nodes[1].directConns.Load(); dials != step.dials || len(c.record().InSync) != 2 {
				t.Errorf("at format version %d: %d direct connections, and the in-sync set is %v", step.format, dials, c.record().InSync)
			}
		}
	})
}

func TestFencedReplicaAcknowledgesNoDirectChunk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, nodes := newGroup(t, "a", "b")
		primary, replica := nodes[0], nodes[1]
		_, err := primary.write("k", "before", store.Replicated)
		must(t, err)
		c.fence(replica)
		bubbletest.Wait()
		end, sent := replica.member.Store().Log().State().Last, primary.sentDirectly.Load()
		index, err := primary.writeAs("k", "after", store.Replicated, store.Later)
		must(t, err)
		bubbletest.Wait()
		if primary.sentDirectly.Load() == sent {
			t.Fatal("the committer has not sent the entry")
		}
		if last := replica.member.Store().Log().State().Last; last != end || primary.member.Store().IsDurable(index, store.Replicated) {
			t.Errorf("the log of the fenced replica has grown from %d to %d, or entry %d counts as replicated", end, last, index)
		}
	})
}
