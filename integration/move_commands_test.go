package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// untilValue waits until a node answers GET with a value.
func untilValue(p *cluster.Process, token, key, want string) {
	p.T.Helper()
	p.Until("having "+key, func(ctx context.Context) error {
		got, err := p.Do(ctx, token, "GET", key)
		if err == nil && got != want {
			err = fmt.Errorf("%s is %v", key, got)
		}
		return err
	})
}

func TestMoveCommands(t *testing.T) {
	t.Parallel()
	groups := cluster.StartGroups(t, 1, 1)
	meta, token := groups[0].Meta, groups[0].CreateNamespace("acme")
	prints := func(pattern string, args ...string) {
		t.Helper()
		if out := meta.MustCLI(args...); !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("%v printed %s", args, out)
		}
	}
	fails := func(text string, args ...string) {
		t.Helper()
		if _, stderr, err := meta.CLI(args...); err == nil || !strings.Contains(stderr, text) {
			t.Fatalf("%v: %v, %s", args, err, stderr)
		}
	}
	// At the lowest rate these values take minutes to copy.
	value := strings.Repeat("v", 1<<20)
	for i := range 16 {
		_, err := groups[0].Primary().Do(t.Context(), token, "SET", i, value)
		cluster.Must(t, err)
	}
	fails("group 7 was not found", "ns", "move", "acme", "--to", "7")
	fails("is not moving", "ns", "move", "acme", "--cancel")
	untilOutput(meta, `acme +1 +2 `, "ns", "move", "acme", "--to", "2", "--dry-run")
	prints(`^NAMESPACE[^\n]*\n$`, "ns", "moves", "--all")

	waited := make(chan string, 1)
	go func() {
		_, stderr, err := meta.CLI("ns", "move", "acme", "--to", "2", "--rate", "64KiB")
		waited <- fmt.Sprint(err, stderr)
	}()
	untilOutput(meta, `acme +1 +2 +running +1 +copying`, "ns", "moves")
	fails("already moving", "ns", "move", "acme", "--to", "2")
	prints(`acme +1 +2 +cancelled`, "ns", "move", "acme", "--cancel")
	if got := <-waited; !strings.Contains(got, "exit status 1") || !strings.Contains(got, "cancelled") {
		t.Fatalf("the command that waited: %s", got)
	}

	prints(`acme +1 +2 +done`, "ns", "move", "acme", "--to", "2")
	untilValue(groups[1].Primary(), token, "15", value)
	fails("is in group 2, and is not moving", "ns", "move", "acme", "--cancel")
	fails("group 2 serves it", "ns", "assign", "acme", "--to", "1", "--force")
	prints(`(?s)request-moves.*cancel-moves.*open-move.*switch-move`, "audit", "list")
}

// Metadata from before a move names the source as the owner. The source must refuse its stale copy, and the target must
// keep the current one, until the operator assigns the namespace.
func TestAssignAfterRestoredMetadata(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	groups := cluster.StartGroups(t, 1, 1)
	meta, token := groups[0].Meta, groups[0].CreateNamespace("acme")
	source, target := groups[0].Primary(), groups[1].Primary()
	_, err := source.Do(t.Context(), token, "SET", "key", "old")
	cluster.Must(t, err)
	backup := filepath.Join(t.TempDir(), "backup")
	meta.MustCLI("meta", "backup", backup)
	untilOutput(meta, "acme", "ns", "move", "acme", "--to", "2", "--dry-run")
	meta.MustCLI("ns", "move", "acme", "--to", "2")
	untilValue(target, token, "key", "old")
	_, err = target.Do(t.Context(), token, "SET", "key", "new")
	cluster.Must(t, err)
	floor := number(t, target, meta.AdminToken(), "view_revision") + 100
	source.Stop()
	target.Stop()
	meta.Kill()

	rebuilt := cluster.NewProcess(t, "meta")
	if out, stderr, err := rebuilt.CLI("meta", "restore", backup, "--data-dir", rebuilt.Dir, "--cluster-addr", rebuilt.ClusterAddr,
		"--http-addr", rebuilt.HTTPAddr, "--floor", strconv.FormatUint(floor, 10)); err != nil {
		t.Fatalf("restore: %v\n%s%s", err, out, stderr)
	}
	rebuilt.Start()
	rebuilt.WaitReady()
	for _, p := range []*cluster.Process{source, target} {
		p.Args, p.HTTPAddr, p.TokenDir = []string{"--join", rebuilt.ClusterAddr}, rebuilt.HTTPAddr, rebuilt.Dir
		p.Start()
	}
	untilProblem(rebuilt, `namespace_refused \(critical\) namespace acme: .*group 2 has the newest complete copy`)
	if _, stderr, err := rebuilt.CLI("ns", "assign", "acme", "--to", "1"); err == nil || !strings.Contains(stderr, "group 2 has a newer copy") {
		t.Fatalf("assigned to the stale copy: %v, %s", err, stderr)
	}
	rebuilt.MustCLI("ns", "assign", "acme", "--to", "2")
	untilValue(target, token, "key", "new")

	// The discarded copy is no obstacle to moving back.
	untilOutput(rebuilt, "acme", "ns", "move", "acme", "--to", "1", "--dry-run")
	rebuilt.MustCLI("ns", "move", "acme", "--to", "1")
	untilValue(source, token, "key", "new")
}
