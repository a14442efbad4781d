package integration

import (
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// largeKeys is the number of keys that fillLarge writes. At the lowest rate they take minutes to copy.
const largeKeys = 1000

func largeValue(i int) string { return strings.Repeat(fmt.Sprintf("%8d", i), 2000) }

// fillLarge creates a namespace in group 1, and returns its token once it can move to group 2.
func fillLarge(g *cluster.Group, name string) string {
	token := g.CreateNamespace(name)
	pipe := g.Nodes[0].Redis(token).Pipeline()
	for i := range largeKeys {
		pipe.Set(g.T.Context(), fmt.Sprint("key:", i), largeValue(i), 0)
	}
	_, err := pipe.Exec(g.T.Context())
	cluster.Must(g.T, err)
	untilOutput(g.Meta, name, "ns", "move", name, "--to", "2", "--dry-run")
	return token
}

// inBackground starts an operator's command. The result waits for its end, and returns its error and output.
func inBackground(p *cluster.Process, args ...string) func() string {
	ended := make(chan string, 1)
	go func() {
		stdout, stderr, err := p.CLI(args...)
		ended <- fmt.Sprint(err, "\n", stdout, stderr)
	}()
	return func() string { return <-ended }
}

func TestRateOfARunningMoveIsChanged(t *testing.T) {
	t.Parallel()
	groups := cluster.StartGroups(t, 1, 1)
	meta, token := groups[0].Meta, fillLarge(groups[0], "acme")
	if _, stderr, err := meta.CLI("ns", "move", "acme", "--rate", "1GiB"); err == nil || !strings.Contains(stderr, "is not moving") {
		t.Errorf("a rate without a move: %v, %s", err, stderr)
	}
	meta.MustCLI("ns", "move", "acme", "--to", "2", "--rate", "64KiB", "--no-wait")
	untilOutput(meta, `acme +1 +2 +running +1 +copying`, "ns", "moves")
	meta.MustCLI("ns", "move", "acme", "--rate", "1GiB")
	untilOutput(meta, `acme +1 +2 +done +1 `, "ns", "moves", "--all")
	untilValue(groups[1].Nodes[0], token, "key:7", largeValue(7))
	untilOutput(meta, "set-move-rate", "audit", "list")
}

func TestStatusSaysWhyMovesAreDelayed(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	groups := cluster.StartGroups(t, 1, 1)
	meta, tokens := groups[0].Meta, map[string]string{}
	for _, name := range []string{"busy", "idle", "third"} {
		tokens[name] = fillLarge(groups[0], name)
		meta.MustCLI("ns", "move", name, "--to", "2", "--rate", "64KiB", "--no-wait")
	}
	var writer sync.WaitGroup
	writing, stop := context.WithCancel(t.Context())
	defer writer.Wait()
	defer stop()
	client := groups[0].Nodes[0].Redis(tokens["busy"])
	writer.Go(func() {
		for range retry.Ticks(writing, cluster.PollEvery) {
			client.Set(writing, "hot", largeValue(0), 0) // Errors at the switch don't matter.
		}
	})
	untilOutput(meta, `third +1 +2 +queued +0 +is queued: 2 moves are running from or to group 1`, "status")
	untilProblem(meta, `move_behind \(warning\) namespace busy: .*can't catch up.* 64KiB per second`)
	if out := meta.MustCLI("status"); strings.Contains(out, "namespace idle") || strings.Contains(out, "namespace third") {
		t.Errorf("a slow move, or one that waits for its turn, is a problem:\n%s", out)
	}
	meta.MustCLI("ns", "move", "busy", "--rate", "1GiB")
	untilOutput(meta, `busy +1 +2 +done +1 `, "ns", "moves", "--all")

	groups[1].Nodes[0].Kill()
	untilProblem(meta, `move_blocked \(warning\) namespace idle: .*group 2 is not ready: its primary, .* is not serving`)
}

// relay passes the connections to one address on to another.
type relay struct {
	mu    sync.Mutex
	conns []net.Conn
}

func startRelay(t *testing.T, from, to string) *relay {
	listener, err := net.Listen("tcp", from)
	if err != nil {
		t.Skipf("this system has no second loopback address: %v", err)
	}
	r, all := new(relay), new(sync.WaitGroup)
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // Either end may break.
		_ = to.Close()
	}
	all.Go(func() {
		defer r.cut()
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", to)
			if err != nil {
				_ = in.Close()
				continue
			}
			r.mu.Lock()
			r.conns = append(r.conns, in, out)
			r.mu.Unlock()
			all.Go(func() { pass(in, out) })
			all.Go(func() { pass(out, in) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		all.Wait()
	})
	return r
}

// cut breaks all connections. New ones are still accepted.
func (r *relay) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		_ = c.Close()
	}
	r.conns = nil
}

func TestBrokenConnectionResumesAMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 0)
	meta := groups[0].Meta
	target := cluster.NewProcess(t, "data", "--join", meta.ClusterAddr, "--group", "2", "--advertise-host", "127.0.0.2")
	target.HTTPAddr, target.TokenDir = meta.HTTPAddr, meta.TokenDir
	link := startRelay(t, strings.Replace(target.ClusterAddr, "127.0.0.1", "127.0.0.2", 1), target.ClusterAddr)
	target.Start()
	target.WaitReady()
	token := fillLarge(groups[0], "acme")
	meta.MustCLI("ns", "move", "acme", "--to", "2", "--rate", "64KiB", "--no-wait")
	var latest adminapi.Move
	advances := func() {
		before := latest
		latest = awaitMoves(meta, "copying more", func(m []adminapi.Move) bool {
			p := m[0].Progress
			return p != nil && (m[0].Attempts > before.Attempts || p.BytesCopied > before.Progress.BytesCopied+100_000)
		})[0]
	}
	advances()
	advances()
	for range 2 {
		link.cut()
		advances()
	}
	if latest.Attempts != 1 || !strings.Contains(groups[0].Nodes[0].Log(), "resumed") {
		t.Fatalf("after broken connections the move is %+v", latest)
	}

	target.Kill()
	target.Restart()
	for latest.Attempts == 1 {
		advances()
	}
	advances()
	link.cut()
	advances()
	meta.MustCLI("ns", "move", "acme", "--rate", "1GiB")
	untilOutput(meta, `acme +1 +2 +done +2 `, "ns", "moves", "--all")
	untilValue(target, token, "key:0", largeValue(0))
	client := target.Redis(token)
	for i := range largeKeys {
		if got, err := client.Get(t.Context(), fmt.Sprint("key:", i)).Result(); err != nil || got != largeValue(i) {
			t.Fatalf("key %d differs: %v", i, err)
		}
	}
	target.Kill()
	if found := target.VerifyDataDir().Findings; len(found) > 0 {
		t.Errorf("the target's store: %+v", found)
	}
}

// Both moves have one revision, and the first namespace's name goes to the second.
func TestRenameDuringMove(t *testing.T) {
	t.Parallel()
	groups := cluster.StartGroups(t, 1, 1)
	meta := groups[0].Meta
	fillLarge(groups[0], "first")
	fillLarge(groups[0], "second")
	drained := inBackground(meta, "group", "drain", "1", "--rate", "64KiB", "-o", "json")
	untilOutput(meta, `(?s)(running +1 +copying.*){2}`, "ns", "moves")
	meta.MustCLI("ns", "rename", "first", "renamed")
	meta.MustCLI("ns", "rename", "second", "first")
	meta.MustCLI("ns", "move", "first", "--cancel")
	meta.MustCLI("ns", "move", "renamed", "--rate", "1GiB")
	got := drained()
	if !regexp.MustCompile(`(?s)^exit status.*"namespace": "renamed".*"state": "done".*"namespace": "first".*"state": "cancelled"`).MatchString(got) {
		t.Errorf("the drain ended with %s", got)
	}
}
