package integration

import (
	"context"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// startGroupsInSync is like cluster.StartGroups, and also waits until all replicas are in sync.
func startGroupsInSync(t *testing.T, sizes ...int) []*cluster.Group {
	groups := cluster.StartGroups(t, sizes...)
	for _, g := range groups {
		g.AwaitInSync()
	}
	return groups
}

// startFromMetadataBackup creates a node's data directory from a metadata backup, and starts the node.
func startFromMetadataBackup(t *testing.T, kind, backup string, floor uint64) *cluster.Process {
	t.Helper()
	p := cluster.NewProcess(t, kind)
	commandSucceeds(p, "meta", "restore", backup, "--data-dir", p.Dir, "--cluster-addr", p.ClusterAddr, "--http-addr", p.HTTPAddr, "--floor", fmt.Sprint(floor))
	p.Restart()
	return p
}

// killAndVerifyStores kills the groups' data nodes, and recounts their rows.
func killAndVerifyStores(groups ...*cluster.Group) {
	for _, g := range groups {
		killAndVerify(g.Nodes...)
	}
}

// moveAndWait moves a namespace once the groups are ready for it, and checks that the metadata names the new owner.
func moveAndWait(meta *cluster.Process, name string, to uint32, flags ...string) {
	meta.T.Helper()
	args := append([]string{"ns", "move", name, "--to", fmt.Sprint(to)}, flags...)
	untilOutput(meta, name, append(args, "--dry-run")...)
	meta.MustCLI(args...)
	if ns, err := meta.Admin().Namespace(meta.T.Context(), name); ns.Group != to {
		meta.T.Fatalf("after its move, %s is in group %d: %v", name, ns.Group, err)
	}
}

// cliPrints checks that a command succeeds with output that matches a pattern, and returns the submatches.
func cliPrints(p *cluster.Process, pattern string, args ...string) []string {
	p.T.Helper()
	out := p.MustCLI(args...)
	match := regexp.MustCompile(pattern).FindStringSubmatch(out)
	if match == nil {
		p.T.Fatalf("%v printed %s", args, out)
	}
	return match
}

// startCLI starts a command. The returned function waits for its end, and matches its error, stdout and stderr as one text.
func startCLI(p *cluster.Process, args ...string) (endsWith func(pattern string)) {
	ended := make(chan string, 1)
	go func() {
		stdout, stderr, err := p.CLI(args...)
		ended <- fmt.Sprint(err, "\n", stdout, stderr)
	}()
	return func(pattern string) {
		p.T.Helper()
		if got := <-ended; !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
			p.T.Fatalf("%v ended with %s", args, got)
		}
	}
}

// repeatEach repeats each step in its own goroutine. When stop is called or the test ends, each step runs once more.
func repeatEach(t *testing.T, steps ...func()) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	for _, step := range steps {
		running.Go(func() {
			for last := false; !last && !t.Failed(); {
				last = stopped.Load()
				step()
			}
		})
	}
	stop = func() {
		stopped.Store(true)
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// awaitAccepted polls get until ok accepts its result, and returns that result.
func awaitAccepted[T any](p *cluster.Process, what string, get func(context.Context) (T, error), ok func(T) bool) (result T) {
	p.T.Helper()
	p.RetryUntil(what, func(ctx context.Context) (err error) {
		result, err = get(ctx)
		if err == nil && !ok(result) {
			err = fmt.Errorf("got %+v", result)
		}
		return err
	})
	return result
}

// awaitMoves waits until ok accepts the latest moves of all namespaces, and returns them.
func awaitMoves(meta *cluster.Process, what string, ok func([]adminapi.Move) bool) []adminapi.Move {
	meta.T.Helper()
	admin := meta.Admin()
	return awaitAccepted(meta, what, func(ctx context.Context) ([]adminapi.Move, error) { return admin.Moves(ctx, adminapi.AllMoves()) }, ok)
}

// slotAwareClient returns a Redis Cluster client that first asks this node.
func slotAwareClient(p *cluster.Process, token string) *redis.ClusterClient {
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{p.RESPAddr}, Password: token, Dialer: cluster.Dial, ReadTimeout: cluster.ReadyWait})
	p.T.Cleanup(func() { _ = c.Close() })
	return c
}

// untilValue waits until a node answers GET with a value.
func untilValue(p *cluster.Process, token, key, want string) {
	p.T.Helper()
	retryForReply(p, token, "GET "+key, want)
}

// untilSet waits until a node has accepted a SET.
func untilSet(p *cluster.Process, token, key, value string) {
	p.T.Helper()
	p.RetryUntil("writing "+key, func(ctx context.Context) error {
		_, err := p.Do(ctx, token, "SET", key, value)
		return err
	})
}
