package nemesis

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/hashslot"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var splits = flag.Int("splits", 6, "how many splits TestSplits completes, each with a fault")

// splitsOfRound keeps the shards of a namespace few, so that most splits concern keys that clients are using.
const splitsOfRound = 30

// TestSplits is TestMoves for shards. Each round has new namespaces, which split one shard at a time while plain clients of all six data nodes
// work in them. Between splits they also move single shards. Each split and each move gets a random fault at a random step.
//
// In addition to the checks of TestMoves, every slot must end with one shard, and no shard may have a key of another's slots.
func TestSplits(t *testing.T) {
	if !apart(t) {
		return
	}
	r := newMoveRun(t, seeded(t))
	r.splitting = true
	defer r.report()
	var all []*mover
	for round := 0; r.struck < *splits; round++ {
		r.replaceMovers(round)
		r.round(round, min(r.struck+splitsOfRound, *splits))
		if all = append(all, r.movers...); t.Failed() {
			t.Fatalf("-seed %d, round %d", *seed, round)
		}
	}
	r.awaitComparisons()
	r.checkOwners(all)
}

// chooseShard decides whether a namespace splits next or moves, and which of its shards.
func (r *moveRun) chooseShard(m *mover) (split bool) {
	split = r.splitting && m.rng.IntN(4) > 0
	if m.current = m.rng.IntN(len(m.shards)); split { // A reshard to one more shard splits the first of the longest.
		longest := slices.MaxFunc(m.shards, func(a, b shard) int { return a.slots.Len() - b.slots.Len() })
		m.current = slices.Index(m.shards, longest)
	}
	return split
}

// split requests one split until it is done. A namespace's first split has up to 16 children.
func (r *moveRun) split(m *mover) error {
	in := adminapi.ReshardNamespace{Shards: uint32(len(m.shards) + 1), Confirm: true, Groups: []uint32{1, 2}}
	if len(m.shards) == 1 {
		in.Shards = []uint32{2, 2, 2, 3, 3, 4, 5, 16}[m.rng.IntN(8)]
	}
	if m.rng.IntN(4) == 0 {
		in.Groups = []uint32{otherGroup(m.owner())}
	}
	for len(m.shards) != int(in.Shards) && !r.t.Failed() {
		m.requests++
		key := adminapi.WithIdempotencyKey(fmt.Sprintf("request-%d-to-split-%s", m.requests, m.name))
		var asked adminapi.ReshardReply
		if err := r.pollAdmin(func(ctx context.Context, a *adminapi.Client) (err error) {
			asked, err = a.ReshardNamespace(ctx, m.name, in, key)
			return err
		}); err != nil {
			return fmt.Errorf("request the reshard: %w", err)
		}
		r.observer.reach(m.id, queued)
		var n adminapi.Namespace
		for deadline := time.Now().Add(2 * readyWait); n.Reshard == nil || n.Reshard.Revision != asked.Reshard.Revision || n.Reshard.State == adminapi.MoveRunning; {
			retry.Sleep(r.t.Context(), 3*pollEvery)
			if err := r.pollAdmin(func(ctx context.Context, a *adminapi.Client) (err error) {
				n, err = a.Namespace(ctx, m.name)
				return err
			}); err != nil || time.Now().After(deadline) {
				return fmt.Errorf("the reshard doesn't end: %+v, %w", n.Reshard, err)
			}
		}
		r.countRequest(m, n.Reshard.State, n.Reshard.Attempts, n.Reshard.Error)
		m.shards = shardsOf(n)
	}
	r.observer.reach(m.id, switched) // The source may see the switch in its view before it can log it.
	return nil
}

// shard is an active shard. Its id is 0 if it is the only one.
type shard struct {
	id    uint64
	slots hashslot.Range
	group uint32
}

func shardsOf(n adminapi.Namespace) (shards []shard) {
	if len(n.Shards) == 0 {
		return []shard{{0, hashslot.All(), n.Group}}
	}
	for _, s := range n.Shards {
		shards = append(shards, shard{s.ID, hashslot.Range{First: s.FirstSlot, Last: s.LastSlot}, s.Group})
	}
	return shards
}

// coverAllSlots reports whether each slot has exactly one of the shards.
func coverAllSlots(shards []shard) bool {
	next := 0
	for _, s := range shards {
		if s.slots.First != next {
			return false
		}
		next = s.slots.Last + 1
	}
	return next == hashslot.Count
}
