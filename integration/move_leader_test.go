package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The metadata leader is killed during a drain, while some moves run and the others are queued. Its successor finishes all of them without
// another request, and no acknowledged write is lost.
func TestDrainSurvivesLeaderChange(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	metas, data := clusterOf(t, 3, 1)
	drained := metas[0].AddGroup(t, 1, nil)
	names, tokens := []string{"a", "b", "c", "d"}, map[string]string{}
	ballast := strings.Repeat("0123456789", 20_000) // takes three seconds at the lowest rate
	for _, name := range names {
		tokens[name] = drained.CreateNamespace(name)
		untilSet(drained.Nodes[0], tokens[name], "ballast", ballast)
	}
	var acked atomic.Int64
	var writer sync.WaitGroup
	writing, stop := context.WithCancel(t.Context())
	defer writer.Wait()
	defer stop()
	client := data[0].Redis(tokens["a"])
	writer.Go(func() {
		for ; writing.Err() == nil; retry.Sleep(writing, cluster.PollEvery) { // slower than the move's rate
			if client.Set(writing, fmt.Sprint("key:", acked.Load()), "x", 0).Err() == nil {
				acked.Add(1)
			}
		}
	})

	untilOutput(metas[0], `(?s)(\n[a-d] +2 +1 .*){4}`, "group", "drain", "2", "--dry-run")
	metas[0].MustCLI("group", "drain", "2", "--rate", "64KiB", "--no-wait")
	awaitMoves(metas[0], "copying", func(moves []adminapi.Move) bool {
		return slices.ContainsFunc(moves, func(m adminapi.Move) bool { return m.Progress != nil || m.Ended() })
	})
	info, err := metas[0].Admin().Cluster(t.Context())
	cluster.Must(t, err)
	leader := slices.IndexFunc(metas, func(p *cluster.Process) bool { return cluster.FlagValue(p.Args, "--node-id") == info.LeaderID })
	metas[leader].Kill()

	survivor := metas[(leader+1)%len(metas)]
	for _, m := range awaitMoves(survivor, "answering", func([]adminapi.Move) bool { return true }) {
		t.Logf("after the election, the move of %s is %s", m.Namespace, m.State)
	}
	awaitMoves(survivor, "finishing the drain", func(moves []adminapi.Move) bool {
		return len(moves) == len(names) && !slices.ContainsFunc(moves, func(m adminapi.Move) bool { return m.State != adminapi.MoveDone || m.To != 1 })
	})
	before := acked.Load()
	cluster.WaitFor(t, func() bool { return acked.Load() > before })
	stop()
	writer.Wait()
	drained.Nodes[0].Kill()
	for _, name := range names {
		untilValue(data[0], tokens[name], "ballast", ballast)
	}
	for i := range acked.Load() {
		if err := client.Get(t.Context(), fmt.Sprint("key:", i)).Err(); err != nil {
			t.Fatalf("acknowledged write %d of %d: %v", i, acked.Load(), err)
		}
	}
}

// untilSet waits until a node has accepted a SET.
func untilSet(p *cluster.Process, token, key, value string) {
	p.T.Helper()
	p.RetryUntil("writing "+key, func(ctx context.Context) error {
		_, err := p.Do(ctx, token, "SET", key, value)
		return err
	})
}

// awaitMoves waits until ok accepts the latest moves of all namespaces, and returns them.
func awaitMoves(meta *cluster.Process, what string, ok func([]adminapi.Move) bool) (moves []adminapi.Move) {
	meta.T.Helper()
	admin := meta.Admin()
	meta.RetryUntil(what, func(ctx context.Context) (err error) {
		if moves, err = admin.Moves(ctx, adminapi.AllMoves()); err == nil && !ok(moves) {
			err = fmt.Errorf("the moves are %+v", moves)
		}
		return err
	})
	return moves
}
