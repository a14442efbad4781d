package failover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestFullSyncDuringMoves is TestFullSync on two groups. An empty node joins each group while namespaces move in both directions, and
// others have shards and are being split. From each node's first reply that isn't LOADING, all 17 namespaces are listed and every token
// works, whichever groups have its keys at that moment. .ci/long runs it with 500,000 keys.
func TestFullSyncDuringMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, fullSyncDuringMoves)
}

func fullSyncDuringMoves(t *testing.T) {
	// At this rate, moves begin and end during the sync.
	groups := cluster.Start(t, cluster.Shape{Groups: []int{1, 1}, Args: []string{"--sync-rate", "2MiB"}}).Groups
	meta, rng := groups[0].Meta, rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	var cases []*syncCase
	tokens, sizes := map[string]string{}, map[string]int{}
	for _, g := range groups {
		follower := cluster.NewProcess(t, "data", "--join", meta.ClusterAddr, "--group", fmt.Sprint(g.ID))
		cases = append(cases, &syncCase{t: t, primary: g.Nodes[0], follower: follower, admin: meta.AdminToken(), tokens: tokens, sizes: sizes})
	}
	var names []string
	for i := range tenants {
		names = append(names, fmt.Sprintf("tenant-%02d", i))
		create := adminapi.CreateNamespace{Name: names[i], Group: groups[i%2].ID}
		if i >= tenants-2 {
			create.Group, create.Shards = 0, 3
		}
		cases[i%2].load(names[i], meta.CreateNamespaceWith(create), keysOfTenant(i, 17_000))
	}

	ctx, cancel := context.WithTimeout(t.Context(), 5*cluster.ReadyWait)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	// The slow move leaves an incomplete copy in the snapshot that the second group's new node receives.
	slow, fast := &moveLoop{t: t, admin: meta.Admin(), bytesPerSecond: 64 << 10}, &moveLoop{t: t, admin: meta.Admin()}
	running.Go(func() { slow.run(ctx, names[:1], slow.move) })
	meta.AwaitMoves("copying a namespace", func(m []adminapi.Move) bool {
		return len(m) > 0 && (m[0].Ended() || m[0].Progress != nil && m[0].Progress.BytesCopied > 0)
	})
	splits := &moveLoop{t: t, admin: meta.Admin()}
	running.Go(func() { fast.run(ctx, names[1:tenants-5], fast.move) })
	running.Go(func() { splits.run(ctx, names[tenants-5:], splits.split) })
	cluster.WaitFor(t, func() bool { return fast.done.Load() > 0 && splits.done.Load() > 0 })

	// checkBoth calls meanwhile once the clients poll the new nodes.
	checkBoth := func(meanwhile func(*cluster.Process)) {
		t.Helper()
		results := make(chan error, len(cases))
		for _, in := range cases {
			seed := rng.Uint64()
			running.Go(func() { results <- in.firstAnswers(ctx, seed) })
			meanwhile(in.follower)
		}
		cluster.Must(t, errors.Join(<-results, <-results))
	}
	before, splitsBefore := fast.done.Load(), splits.done.Load()
	checkBoth((*cluster.Process).Start)
	joined, splitsJoined := fast.done.Load(), splits.done.Load()
	t.Logf("%d moves and %d splits ended between the start of the new nodes and their first answers", joined-before, splitsJoined-splitsBefore)
	// The new nodes go on answering correctly while namespaces arrive and leave through their primaries' logs.
	for (fast.done.Load() < joined+3 || splits.done.Load() < splitsJoined+3) && !t.Failed() {
		checkBoth(func(*cluster.Process) {})
	}
}

// moveLoop moves namespaces between groups 1 and 2, or splits them, one at a time.
type moveLoop struct {
	t              *testing.T
	admin          *adminapi.Client
	bytesPerSecond uint64
	done           atomic.Int64 // completed moves or splits
}

// run calls step for the namespaces in turn, until ctx ends.
func (l *moveLoop) run(ctx context.Context, names []string, step func(context.Context, string) error) {
	for i := 0; ctx.Err() == nil; i++ {
		if err := step(ctx, names[i%len(names)]); err != nil && ctx.Err() == nil {
			l.t.Errorf("%s: %v", names[i%len(names)], err)
			return
		}
		l.done.Add(1)
	}
}

func (l *moveLoop) move(ctx context.Context, name string) error {
	n, err := l.admin.Namespace(ctx, name)
	if err != nil {
		return err
	}
	// The move is forced because one group gets its second node before the other.
	out, err := l.admin.MoveNamespace(ctx, name, adminapi.MoveNamespace{To: 3 - n.Group, BytesPerSecond: l.bytesPerSecond, Force: true})
	move := out.Move
	for err == nil && !move.Ended() {
		retry.Sleep(ctx, 5*cluster.PollEvery)
		move, err = l.admin.MoveStatus(ctx, name)
	}
	if err == nil && move.State != adminapi.MoveDone {
		err = fmt.Errorf("the move is %+v", move)
	}
	return err
}

// split gives a namespace one more shard.
func (l *moveLoop) split(ctx context.Context, name string) error {
	n, err := l.admin.Namespace(ctx, name)
	if err == nil {
		retry.Sleep(ctx, time.Duration(len(n.Shards))*10*time.Millisecond) // The test must not reach the limit on shards.
		_, err = cluster.Reshard(ctx, l.admin, name, max(len(n.Shards), 1)+1)
	}
	return err
}
