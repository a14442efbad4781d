package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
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
	p.RetryUntil("having "+key, func(ctx context.Context) error {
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
	fails("group 2 is serving it", "ns", "assign", "acme", "--to", "1", "--force")
	prints(`(?s)request-moves.*cancel-moves.*open-move.*switch-move`, "audit", "list")
}

// lostMetadata is a cluster whose metadata is lost after a move, and restored from before it.
type lostMetadata struct {
	meta, source, target *cluster.Process
	token                string
}

// loseMetadata moves acme from group 1 to group 2, changes its key from "old" to "new", and restores the metadata. The
// node of the group rolledBack, unless that is 0, also returns to its state before the move. If the source is to have
// dropped its copy by then, grace is false.
func loseMetadata(t *testing.T, rolledBack int, grace bool) lostMetadata {
	return loseMetadataAfter(t, rolledBack, grace, func(meta *cluster.Process) {
		untilOutput(meta, "acme", "ns", "move", "acme", "--to", "2", "--dry-run")
		meta.MustCLI("ns", "move", "acme", "--to", "2")
	})
}

func loseMetadataAfter(t *testing.T, rolledBack int, grace bool, relocate func(meta *cluster.Process)) lostMetadata {
	sizetest.LongOnly(t)
	t.Parallel()
	groups := cluster.StartGroups(t, 1, 1)
	meta, token := groups[0].Meta, groups[0].CreateNamespace("acme")
	source, target := groups[0].Primary(), groups[1].Primary()
	_, err := source.Do(t.Context(), token, "SET", "key", "old")
	cluster.Must(t, err)
	backup, disk := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "disk")
	if rolledBack != 0 {
		p := groups[rolledBack-1].Nodes[0]
		p.Stop()
		cluster.Must(t, os.CopyFS(disk, os.DirFS(p.Dir)))
		p.Start()
		p.WaitReady()
	}
	if !grace {
		meta.Stop()
		meta.Args = append(meta.Args, "--delete-grace", "0")
		meta.Start()
		meta.WaitReady()
	}
	meta.MustCLI("meta", "backup", backup)
	relocate(meta)
	untilValue(target, token, "key", "old")
	_, err = target.Do(t.Context(), token, "SET", "key", "new")
	cluster.Must(t, err)
	if !grace {
		untilOutput(meta, "drop-stale-copy", "audit", "list")
	}
	floor := number(t, target, meta.AdminToken(), "view_revision") + 100
	source.Stop()
	target.Stop()
	meta.Kill()
	if rolledBack != 0 {
		dir := groups[rolledBack-1].Nodes[0].Dir
		cluster.Must(t, errors.Join(os.RemoveAll(dir), os.Rename(disk, dir)))
	}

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
	return lostMetadata{rebuilt, source, target, token}
}

// refuses checks that a command fails with a message that has the given text.
func (c lostMetadata) refuses(text string, args ...string) {
	c.meta.T.Helper()
	if _, stderr, err := c.meta.CLI(args...); err == nil || !strings.Contains(stderr, text) {
		c.meta.T.Fatalf("%v: %v, %s", args, err, stderr)
	}
}

// Without its seal the source serves its stale copy. That must be reported, and the operator can switch to the other.
func TestAssignAfterLostSeal(t *testing.T) {
	c := loseMetadata(t, 1, true)
	untilProblem(c.meta, `namespace_conflict \(critical\) namespace acme: has copies in the groups \[1 2\]`)
	untilValue(c.source, c.token, "key", "old")
	c.refuses("suspend it first", "ns", "assign", "acme", "--to", "2", "--force")
	c.meta.MustCLI("ns", "suspend", "acme")
	untilOutput(c.meta, "its copy", "ns", "assign", "acme", "--to", "2", "--force")
	c.meta.MustCLI("ns", "resume", "acme")
	untilValue(c.target, c.token, "key", "new")
	untilValue(c.source, c.token, "key", "new")
}

func TestAssignBeginsEmpty(t *testing.T) {
	c := loseMetadata(t, 2, false)
	untilProblem(c.meta, `namespace_refused \(critical\) namespace acme: .*no group has a complete copy(;|\n|$)`)
	c.refuses("no group has a complete copy", "ns", "assign", "acme", "--to", "1", "--force")
	untilOutput(c.meta, "no complete copy", "ns", "assign", "acme", "--to", "1", "--begin-empty")
	c.source.RetryUntil("taking a write", func(ctx context.Context) error {
		_, err := c.source.Do(ctx, c.token, "SET", "other", "value")
		return err
	})
	if keys, err := c.source.Do(t.Context(), c.token, "KEYS", "*"); err != nil || fmt.Sprint(keys) != "[other]" {
		t.Fatalf("the keys are %v, %v", keys, err)
	}
	untilOutput(c.meta, "acme", "ns", "move", "acme", "--to", "2", "--dry-run")
	c.meta.MustCLI("ns", "move", "acme", "--to", "2")
	untilValue(c.target, c.token, "other", "value")
}

// Metadata from before a move names the source as the owner. The source must refuse its stale copy, and the target must
// keep the current one, until the operator assigns the namespace.
func TestAssignAfterRestoredMetadata(t *testing.T) {
	c := loseMetadata(t, 0, true)
	rebuilt, source, target, token := c.meta, c.source, c.target, c.token
	untilProblem(rebuilt, `namespace_refused \(critical\) namespace acme: .*group 2 has the newest complete copy`)
	c.refuses("group 2 has a newer copy", "ns", "assign", "acme", "--to", "1")
	rebuilt.MustCLI("ns", "assign", "acme", "--to", "2")
	untilValue(target, token, "key", "new")

	// The discarded copy is no obstacle to moving back.
	untilOutput(rebuilt, "acme", "ns", "move", "acme", "--to", "1", "--dry-run")
	rebuilt.MustCLI("ns", "move", "acme", "--to", "1")
	untilValue(source, token, "key", "new")
}
