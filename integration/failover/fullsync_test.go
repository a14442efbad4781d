package failover

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var fullSyncKeys = flag.Int("fullsync.keys", 0, "keys in TestFullSync and TestFullSyncDuringMoves, over their 17 namespaces; 0: the size of the tier")

const tenants = 17

// syncCase is a cluster for one case of TestFullSync. The follower is prepared, but not started.
type syncCase struct {
	t        *testing.T
	meta     *cluster.Process
	primary  *cluster.Process
	follower *cluster.Process
	admin    string
	rng      *rand.Rand // Only the test's goroutine uses it.

	mu     sync.Mutex
	tokens map[string]string // By namespace.
	sizes  map[string]int
}

// startSyncCase starts a metadata node and a primary.
func startSyncCase(t *testing.T, primaryFlags ...string) *syncCase {
	in := &syncCase{t: t, tokens: make(map[string]string), sizes: make(map[string]int)}
	in.rng = rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	in.meta = cluster.StartGroup(t, 0).Meta
	in.admin = in.meta.AdminToken()
	in.primary = in.meta.StartDataNode(primaryFlags...)
	in.follower = cluster.NewProcess(t, "data", "--join", in.meta.ClusterAddr)
	in.primary.AwaitReply(in.admin, "SET probe 1", "OK")
	return in
}

// waitView waits until a node has reported that it has stored the newest view.
func (in *syncCase) waitView(p *cluster.Process) {
	in.t.Helper()
	admin := in.meta.Admin()
	p.RetryUntil("holding the newest view", func(ctx context.Context) error {
		nodes, err := admin.Nodes(ctx)
		if err != nil {
			return err
		}
		for _, n := range nodes.Nodes {
			if n.ClusterAddr == p.ClusterAddr && n.Report != nil && n.Report.ViewRevision >= nodes.Revision {
				return nil
			}
		}
		return errors.New("not reported yet")
	})
}

// fill creates namespaces [from, to) and loads each with its share of the keys.
func (in *syncCase) fill(from, to int) {
	in.t.Helper()
	for i := from; i < to; i++ {
		name, token := fmt.Sprintf("tenant-%02d", i), fmt.Sprintf("the-secret-of-%02d", i)
		in.primary.RequireReplies(in.admin, "NAMESPACE ADD "+name+" "+token, "OK")
		in.load(name, token, keysOfTenant(i, sizetest.Pick(in.t, 17_000, 500_000)))
	}
}

// keysOfTenant returns a namespace's share of total keys, or of -fullsync.keys. Each has another number, so that DBSIZE tells them apart.
func keysOfTenant(i, total int) int { return cmp.Or(*fullSyncKeys, total)/tenants + i }

func (in *syncCase) load(name, token string, keys int) {
	in.t.Helper()
	s := cluster.OpenSession(in.t, in.primary, token)
	defer s.Close()
	const batch = 500
	for at := 0; at < keys; at += batch {
		var b strings.Builder
		n := min(batch, keys-at)
		for k := at; k < at+n; k++ {
			fmt.Fprintf(&b, "SET key:%d %s\r\n", k, valueOf(name, k))
		}
		s.SendInline(b.String())
		for range n {
			if r, err := s.Reply(); err != nil || r[0] != "OK" {
				in.t.Fatalf("SET: %v %v", r, err)
			}
		}
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.tokens[name], in.sizes[name] = token, keys
}

func valueOf(name string, k int) string { return fmt.Sprintf("%s/%d/%064d", name, k, k) }

// firstAnswers polls the follower, beginning before it runs, and checks its first answers that aren't LOADING. It runs
// one client for each namespace, and one with the admin token.
func (in *syncCase) firstAnswers(ctx context.Context, seed uint64) error {
	in.mu.Lock()
	tokens, sizes := maps.Clone(in.tokens), maps.Clone(in.sizes)
	in.mu.Unlock()
	errs := make([]error, 0, len(tokens)+1)
	var mu sync.Mutex
	var wg sync.WaitGroup
	ask := func(f func(c *cluster.RawClient) (bool, error)) {
		wg.Go(func() {
			err := untilAnswered(ctx, in.follower, f)
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
		})
	}
	ask(func(c *cluster.RawClient) (bool, error) {
		r, err := c.Do("AUTH", in.admin)
		if err != nil || loading(r) {
			return false, nil
		}
		list, err := c.Do("NAMESPACE", "GET", "*")
		if err != nil || loading(list) {
			return false, fmt.Errorf("AUTH answered %q, then NAMESPACE GET %q %w", r, list, err)
		}
		for name := range tokens {
			if !slices.Contains(list, name) {
				return true, fmt.Errorf("namespace %s is not listed: %q", name, list)
			}
		}
		return true, nil
	})
	for i, name := range slices.Sorted(maps.Keys(tokens)) {
		rng := rand.New(rand.NewPCG(seed, uint64(i)))
		ask(func(c *cluster.RawClient) (bool, error) {
			return firstAnswer(c, rng, name, tokens[name], sizes[name])
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func loading(r []string) bool { return len(r) > 0 && strings.HasPrefix(r[0], "-LOADING ") }

func firstAnswer(c *cluster.RawClient, rng *rand.Rand, name, token string, size int) (bool, error) {
	hello := rng.IntN(2) == 0
	auth := []string{"AUTH", token}
	if hello {
		auth = []string{"HELLO", "2", "AUTH", name, token}
	}
	r, err := c.Do(auth...)
	if err != nil || loading(r) {
		return false, nil // The node is down or still loading.
	}
	if strings.HasPrefix(r[0], "-") {
		return true, fmt.Errorf("%s: %q answered %q", name, auth[:1], r)
	}
	if r, err = c.Do("DBSIZE"); err != nil {
		return false, nil
	}
	if r[0] != strconv.Itoa(size) {
		return true, fmt.Errorf("%s: DBSIZE is %s, the primary's is %d", name, r[0], size)
	}
	for range 20 {
		k := rng.IntN(size)
		if r, err = c.Do("GET", fmt.Sprintf("key:%d", k)); err != nil {
			return false, nil
		}
		if r[0] != valueOf(name, k) {
			return true, fmt.Errorf("%s: key:%d is %q", name, k, r[0])
		}
	}
	return true, nil
}

// untilAnswered calls ask until it is done or fails, and reconnects whenever the node is down.
func untilAnswered(ctx context.Context, p *cluster.Process, ask func(*cluster.RawClient) (done bool, err error)) error {
	pause := cluster.PollEvery
	if sizetest.Long(p.T) && !cluster.Simulated() {
		pause = 0 // The clients then use all processors while the node loads.
	}
	for ; ctx.Err() == nil; time.Sleep(max(pause, time.Millisecond)) {
		c, broken := cluster.DialRaw(p.RESPAddr)
		if broken != nil {
			continue
		}
		for broken == nil && ctx.Err() == nil {
			if done, err := ask(c); done || err != nil {
				c.Close()
				return err
			}
			time.Sleep(pause)
			_, broken = c.Do("PING")
		}
		c.Close()
	}
	return fmt.Errorf("gave up: %w", ctx.Err())
}

func (in *syncCase) check(during func()) {
	in.t.Helper()
	ctx, cancel := context.WithTimeout(in.t.Context(), 5*cluster.ReadyWait)
	defer cancel()
	result, seed := make(chan error, 1), in.rng.Uint64()
	go func() { result <- in.firstAnswers(ctx, seed) }()
	in.follower.Start()
	if during != nil {
		during()
	}
	cluster.Must(in.t, <-result)
}

// TestFullSync is the case that Atoll exists for. A node holds 17 namespaces, and a second, empty node takes a full sync. From the second
// node's first reply that isn't LOADING, every namespace is listed, every token works, every DBSIZE equals the primary's, and keys have
// the right values. The subtests inject different failures during the sync.
func TestFullSync(t *testing.T) {
	t.Parallel()
	t.Run("real processes", func(t *testing.T) {
		sizetest.MediumOrLong(t)
		cluster.TolerateStalls(t)
		testPlainSync(t)
	})
	for name, body := range map[string]func(*testing.T){
		"plain":                          testPlainSync,
		"metadata stops during the sync": testSyncWithoutMetadata,
		"stored view is old and metadata is down": testSyncWithOldView,
		"namespaces change during the sync":       testChangesDuringSync,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, body)
		})
	}
}

// TestFullSyncIsInterrupted is TestFullSync with faults at every step of the sync.
func TestFullSyncIsInterrupted(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	t.Run("cut", testCutSync)
	t.Run("killed", func(t *testing.T) { simulation.RunBoth(t, testKilledSync) }) // A simulated node is killed only while it waits.
}

func testPlainSync(t *testing.T) {
	in := startSyncCase(t)
	in.fill(0, tenants)
	in.check(nil)
}

func testSyncWithoutMetadata(t *testing.T) {
	in := startSyncCase(t, "--sync-rate", "1MiB")
	in.fill(0, tenants)
	in.check(func() {
		in.follower.WaitLog("a full sync is needed")
		in.meta.Kill()
	})
}

func testSyncWithOldView(t *testing.T) {
	in := startSyncCase(t)
	in.fill(0, 3)
	in.primary.Kill() // so that the follower can join, but not sync
	in.follower.Start()
	in.follower.WaitLog("joined the cluster")
	in.waitView(in.follower)
	in.follower.Kill()
	in.primary.Start()
	in.primary.AwaitReply(in.admin, "SET probe 1", "OK")
	in.fill(3, tenants)
	in.meta.Kill()
	in.check(nil)
}

func testKilledSync(t *testing.T) {
	in := startSyncCase(t, "--sync-rate", "2MiB")
	in.fill(0, tenants)
	in.follower.Start()
	in.follower.WaitLog("joined the cluster")
	in.waitView(in.primary) // The primary refuses a follower that isn't in its view.
	in.meta.Kill()
	for range 6 {
		time.Sleep(time.Duration(in.rng.IntN(400)) * time.Millisecond) // A random delay hits a random step of the sync.
		in.follower.Kill()
		in.follower.Start()
	}
	in.follower.Kill()
	in.check(nil)
}

// testCutSync puts a proxy in front of the primary's cluster port. The proxy breaks each connection after a growing number of bytes,
// from a few to more than the whole sync. It needs a second IP address, and therefore real processes.
func testCutSync(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.2:0") // macOS has only one loopback address by default.
	cluster.Need(t, "127.0.0.2", err)
	cluster.Must(t, l.Close())
	in := startSyncCase(t, "--advertise-host", "127.0.0.2")
	in.fill(0, tenants)
	var cuts atomic.Int64
	advertised := strings.Replace(in.primary.ClusterAddr, "127.0.0.1:", "127.0.0.2:", 1)
	redirect(t, advertised, in.primary.ClusterAddr, func(dst io.Writer, src io.Reader) (int64, error) {
		n, err := io.CopyN(dst, src, 500<<min(cuts.Load(), 40))
		if err == nil { // Other connections, such as the metadata leader's probes, have ended by themselves.
			cuts.Add(1)
		}
		return n, err
	})
	in.check(nil)
	if cuts.Load() < 3 {
		t.Errorf("only %d connections were cut", cuts.Load())
	}
}

// testChangesDuringSync creates namespaces, replaces a token and deletes a namespace while the sync runs.
func testChangesDuringSync(t *testing.T) {
	in := startSyncCase(t, "--sync-rate", "1MiB")
	in.fill(0, tenants)
	in.check(func() {
		in.follower.WaitLog("a full sync is needed")
		for i := range 5 {
			in.primary.RequireReplies(in.admin, fmt.Sprintf("NAMESPACE ADD extra-%d the-extra-secret-%d", i, i), "OK")
			in.primary.RequireReplies(fmt.Sprint("the-extra-secret-", i), "SET k v", "OK")
		}
		in.primary.RequireReplies(in.admin, "NAMESPACE SET extra-0 the-changed-secret", "OK", "NAMESPACE DEL extra-1", "OK")
	})
	in.follower.AwaitReply(in.admin, "SET probe 1", "OK")
	for _, token := range []string{"the-changed-secret", "the-extra-secret-2", "the-extra-secret-3", "the-extra-secret-4"} {
		in.follower.RequireReplies(token, "GET k", "v")
	}
	cluster.OpenSession(t, in.follower, "").Expect("AUTH the-extra-secret-0", "-WRONGPASS", "AUTH the-extra-secret-1", "-WRONGPASS")
	list, err := in.primary.Do(t.Context(), in.admin, "NAMESPACE", "GET", "*")
	cluster.Must(t, err)
	in.follower.RequireReplies(in.admin, "NAMESPACE GET *", fmt.Sprint(list))
}
