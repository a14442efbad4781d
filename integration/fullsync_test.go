package integration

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
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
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
	in.meta = cluster.NewProcess(t, "meta")
	in.meta.Start()
	in.meta.WaitReady()
	in.admin = in.meta.AdminToken()
	in.primary = in.meta.StartDataNode(primaryFlags...)
	in.follower = cluster.NewProcess(t, "data", "--join", in.meta.ClusterAddr)
	in.waitServing(in.primary)
	return in
}

// waitServing waits until the node accepts a write.
func (in *syncCase) waitServing(p *cluster.Process) {
	in.t.Helper()
	p.RetryUntil("serving", func(ctx context.Context) error {
		_, err := p.Do(ctx, in.admin, "SET", "probe", "1")
		return err
	})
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

func (in *syncCase) must(p *cluster.Process, token string, args ...string) []string {
	in.t.Helper()
	c, err := cluster.DialRaw(p.RESPAddr)
	if err != nil {
		in.t.Fatal(err)
	}
	defer c.Close()
	if token != "" {
		if r, err := c.Do("AUTH", token); err != nil || r[0] != "OK" {
			in.t.Fatalf("AUTH on %s: %v %v", p.Kind, r, err)
		}
	}
	r, err := c.Do(args...)
	if err != nil || (len(r) > 0 && strings.HasPrefix(r[0], "-")) {
		in.t.Fatalf("%q on %s: %v %v", args, p.Kind, r, err)
	}
	return r
}

// fill creates namespaces [from, to) and loads each with its share of the keys.
func (in *syncCase) fill(from, to int) {
	in.t.Helper()
	for i := from; i < to; i++ {
		name, token := fmt.Sprintf("tenant-%02d", i), fmt.Sprintf("the-secret-of-%02d", i)
		in.must(in.primary, in.admin, "NAMESPACE", "ADD", name, token)
		in.load(name, token, keysOfTenant(i, sizetest.Pick(in.t, 17_000, 500_000)))
	}
}

// keysOfTenant returns a namespace's share of total keys, or of -fullsync.keys. Each has another number, so that DBSIZE tells them apart.
func keysOfTenant(i, total int) int { return cmp.Or(*fullSyncKeys, total)/tenants + i }

func (in *syncCase) load(name, token string, keys int) {
	in.t.Helper()
	c, err := cluster.DialRaw(in.primary.RESPAddr)
	if err != nil {
		in.t.Fatal(err)
	}
	defer c.Close()
	if r, err := c.Do("AUTH", token); err != nil || r[0] != "OK" {
		in.t.Fatalf("AUTH: %v %v", r, err)
	}
	const batch = 500
	for at := 0; at < keys; at += batch {
		var b strings.Builder
		n := min(batch, keys-at)
		for k := at; k < at+n; k++ {
			key, value := fmt.Sprintf("key:%d", k), valueOf(name, k)
			fmt.Fprintf(&b, "*3\r\n$3\r\nSET\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(key), key, len(value), value)
		}
		_ = c.Conn.SetDeadline(time.Now().Add(time.Minute))
		if _, err := io.WriteString(c.Conn, b.String()); err != nil {
			in.t.Fatal(err)
		}
		for range n {
			if r, err := c.Reply(); err != nil || r[0] != "OK" {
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
			err := in.untilAnswered(ctx, f)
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

func (in *syncCase) untilAnswered(ctx context.Context, f func(c *cluster.RawClient) (bool, error)) error {
	// Without a pause the clients use all processors while the node loads. That is worth it only in the long tier.
	pause := sizetest.Pick(in.t, cluster.PollEvery, 0)
	for ctx.Err() == nil {
		c, err := cluster.DialRaw(in.follower.RESPAddr)
		if err == nil {
			var done bool
			for done, err = f(c); !done && err == nil && ctx.Err() == nil; done, err = f(c) {
				if _, gone := c.Reader.Peek(0); gone != nil || !alive(c) {
					break
				}
				time.Sleep(pause)
			}
			c.Close()
			if done || err != nil {
				return err
			}
		}
		time.Sleep(max(pause, time.Millisecond))
	}
	return fmt.Errorf("gave up: %w", ctx.Err())
}

// alive reports whether the connection still answers.
func alive(c *cluster.RawClient) bool {
	_, err := c.Do("PING")
	return err == nil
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
	if err := <-result; err != nil {
		in.t.Fatal(err)
	}
}

// TestFullSync is the case that Atoll exists for. A node holds 17 namespaces, and a second, empty node takes a full sync. From the second
// node's first reply that isn't LOADING, every namespace is listed, every token works, every DBSIZE equals the primary's, and keys have
// the right values. The subtests inject different failures during the sync.
func TestFullSync(t *testing.T) {
	t.Parallel()
	t.Run("plain", func(t *testing.T) {
		t.Parallel()
		in := startSyncCase(t)
		in.fill(0, tenants)
		in.check(nil)
	})
	t.Run("metadata stops during the sync", func(t *testing.T) {
		t.Parallel()
		in := startSyncCase(t, "--sync-rate", "1MiB")
		in.fill(0, tenants)
		in.check(func() {
			in.follower.WaitLog("a full sync is needed")
			in.meta.Kill()
		})
	})
	t.Run("stored view is old and metadata is down", func(t *testing.T) {
		t.Parallel()
		in := startSyncCase(t)
		in.fill(0, 3)
		in.primary.Kill() // so that the follower can join, but not sync
		in.follower.Start()
		in.follower.WaitLog("joined the cluster")
		in.waitView(in.follower)
		in.follower.Kill()
		in.primary.Start()
		in.waitServing(in.primary)
		in.fill(3, tenants)
		in.meta.Kill()
		in.check(nil)
	})
	t.Run("namespaces change during the sync", testChangesDuringSync)
	t.Run("cut at any step", testCutSync)
	t.Run("killed at any step", func(t *testing.T) {
		t.Parallel()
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
	})
}

// testCutSync puts a proxy in front of the primary's cluster port. The proxy breaks each connection after a growing
// number of bytes, from a few to more than the whole sync.
func testCutSync(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.2:0") // macOS has only one loopback address by default.
	cluster.Need(t, "127.0.0.2", err)
	cluster.Must(t, l.Close())
	in := startSyncCase(t, "--advertise-host", "127.0.0.2")
	in.fill(0, tenants)
	_, port, err := net.SplitHostPort(in.primary.ClusterAddr)
	if err != nil {
		t.Fatal(err)
	}
	cuts := startCutter(t, net.JoinHostPort("127.0.0.2", port), in.primary.ClusterAddr)
	in.check(nil)
	if n := cuts(); n < 3 {
		t.Errorf("only %d connections were cut", n)
	}
}

// startCutter starts the proxy of testCutSync. After n cuts, it breaks a connection after 500<<n bytes. The returned function counts the
// cuts. Connections that end by themselves, such as the metadata leader's probes, don't count.
func startCutter(t *testing.T, from, to string) (cuts func() int) {
	l, err := net.Listen("tcp", from)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	done := 0
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				_ = in.Close()
				continue
			}
			mu.Lock()
			n := done
			mu.Unlock()
			end := func() { _, _ = in.Close(), out.Close() }
			context.AfterFunc(t.Context(), end)
			wg.Go(func() {
				defer end()
				_, _ = io.Copy(out, in)
			})
			wg.Go(func() {
				defer end()
				if _, err := io.CopyN(in, out, 500<<min(n, 40)); err == nil {
					mu.Lock()
					done++
					mu.Unlock()
				}
			})
		}
	})
	return func() int {
		mu.Lock()
		defer mu.Unlock()
		return done
	}
}

// testChangesDuringSync creates namespaces, replaces a token and deletes a namespace while the sync runs.
func testChangesDuringSync(t *testing.T) {
	t.Parallel()
	in := startSyncCase(t, "--sync-rate", "1MiB")
	in.fill(0, tenants)
	in.check(func() {
		in.follower.WaitLog("a full sync is needed")
		for i := range 5 {
			in.must(in.primary, in.admin, "NAMESPACE", "ADD", fmt.Sprint("extra-", i), fmt.Sprint("the-extra-secret-", i))
			in.must(in.primary, fmt.Sprint("the-extra-secret-", i), "SET", "k", "v")
		}
		in.must(in.primary, in.admin, "NAMESPACE", "SET", "extra-0", "the-changed-secret")
		in.must(in.primary, in.admin, "NAMESPACE", "DEL", "extra-1")
	})
	in.waitServing(in.follower)
	in.waitView(in.follower) // NAMESPACE waits only a second for the other nodes
	cluster.WaitFor(t, func() bool {
		for _, token := range []string{"the-changed-secret", "the-extra-secret-2", "the-extra-secret-3", "the-extra-secret-4"} {
			c, err := cluster.DialRaw(in.follower.RESPAddr)
			if err != nil {
				return false
			}
			r, err := c.Do("AUTH", token)
			if err == nil && r[0] == "OK" {
				r, err = c.Do("GET", "k")
			}
			c.Close()
			if err != nil || r[0] != "v" {
				return false
			}
		}
		return true
	})
	for _, token := range []string{"the-extra-secret-0", "the-extra-secret-1"} {
		c, err := cluster.DialRaw(in.follower.RESPAddr)
		if err != nil {
			t.Fatal(err)
		}
		if r, err := c.Do("AUTH", token); err != nil || !strings.HasPrefix(r[0], "-WRONGPASS") {
			t.Errorf("a revoked token: %q %v", r, err)
		}
		c.Close()
	}
	a, b := in.must(in.primary, in.admin, "NAMESPACE", "GET", "*"), in.must(in.follower, in.admin, "NAMESPACE", "GET", "*")
	if !slices.Equal(a, b) {
		t.Errorf("the lists differ:\n%q\n%q", a, b)
	}
}
