package histories

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// reuse is a fork after which group 1 has only the data of the losing branch, and group 2 that of the original one.
type reuse struct {
	name          string
	group, shards uint32         // Of the tenant "lost", which only the original branch has.
	original      string         // A command on that branch.
	other         string         // A command on the losing branch. TWIN is the tenant that has the id of "lost".
	keepsKey      bool           // "lost" must get its key back.
	then          func(*testbed) // Brings "lost" to group 1 after the recovery.
}

func TestReusedIDs(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	const slowly = " --rate 64KiB --no-wait"
	for _, r := range []reuse{
		{name: "no move", group: 2, keepsKey: true, then: splitIntoFirstGroup},
		{name: "moved in", group: 2, original: "ns move lost --to 1", keepsKey: true, then: moveToFirstGroup},
		{name: "moved out", group: 1, original: "ns move lost --to 2", keepsKey: true, then: assignToFirstGroup},
		{name: "moving in", group: 2, original: "ns move lost --to 1" + slowly, keepsKey: true, then: moveToFirstGroup},
		{name: "moving out", group: 1, original: "ns move lost --to 2" + slowly},
		{name: "split", group: 1, original: "ns reshard lost --shards 4 --force --yes", then: moveToFirstGroup},
		{name: "splitting", group: 1, original: "ns reshard lost --shards 4 --force --yes" + slowly},
		{name: "created with shards", shards: 4, then: moveToFirstGroup},
		{name: "twin split", group: 2, other: "ns reshard TWIN --shards 2 --groups 1 --force --yes", keepsKey: true, then: moveToFirstGroup},
		{name: "twin purged", group: 2, other: "ns delete TWIN --now", keepsKey: true, then: failToMove},
	} {
		run(t, r.name, false, r.test)
	}
}

func (r reuse) test(t *testing.T) {
	b := start(t, cluster.Shape{Groups: []int{1, 1}})
	b.writeOwners(b.createTenants("common", 2, "local"))
	b.copyFiles("meta-1 data-1 data-2")
	b.createTenants("padding", 8, "local") // The losing branch spends its first revisions on the restart.
	id := b.createWithKey("lost", r.group, r.shards)
	if strings.Contains(r.original, "--rate") {
		for i := range 32 {
			await(b.Data[0], "lost", fmt.Sprintf("SET key%d %s", i, strings.Repeat("x", 64<<10)), "OK")
		}
	}
	if r.original != "" {
		b.command(r.original, 0)
	}
	time.Sleep(2 * time.Second)
	b.kill("meta-1 data-1 data-2")
	b.putBack("meta-1 data-1", "")
	b.start("meta-1 data-1")
	others := map[uint64]string{}
	for i := range 24 {
		name := fmt.Sprint("other", i)
		others[b.createWithKey(name, 1, 0)] = name
	}
	if others[id] == "" {
		t.Fatalf("the id %d was not reused: %v", id, others)
	}
	if r.other != "" {
		b.command(strings.ReplaceAll(r.other, "TWIN", others[id]), 0, 4)
	}
	b.start("data-2")
	b.awaitProblems(outdated)
	b.requireExit("meta recover", 5)
	b.followAdvice()
	b.checkOwners([]string{"common0", "common1"})
	if r.keepsKey {
		b.checkOwners([]string{"lost"})
	}
	b.checkNoForeignKey()

	if r.then != nil {
		r.then(b)
		b.checkNoForeignKey()
	}
}

// createWithKey creates a tenant with the key "owner", and returns its id.
func (b *testbed) createWithKey(name string, group, shards uint32) uint64 {
	client := b.admin.Admin()
	in := adminapi.CreateNamespace{Name: name, Durability: "local", Group: group, Shards: shards, Token: &adminapi.CreateToken{Secret: secretOf(name)}}
	b.admin.RetryUntil("creating "+name, func(ctx context.Context) error {
		_, err := client.CreateNamespace(ctx, in, adminapi.WithIdempotencyKey("the creation of "+name))
		return err
	})
	b.writeOwners([]string{name})
	return b.namespace(name).ID
}

func (b *testbed) namespace(name string) adminapi.Namespace {
	n, err := b.admin.Admin().Namespace(b.t.Context(), name)
	cluster.Must(b.t, err)
	return n
}

func moveToFirstGroup(b *testbed) {
	shards := b.namespace("lost").Shards
	if len(shards) == 0 {
		b.command("ns move lost --to 1", 0)
		b.checkOwners([]string{"lost"})
	}
	for _, shard := range shards {
		if shard.Group != 1 {
			b.command(fmt.Sprint("ns move lost --to 1 --shard ", shard.ID), 0)
		}
	}
}

// failToMove shows that a group never takes an id again that it has purged. A split gives the keys new ids.
func failToMove(b *testbed) {
	b.requireExit("ns move lost --to 1", 1)
	splitIntoFirstGroup(b)
}

func splitIntoFirstGroup(b *testbed) {
	b.command("ns reshard lost --shards 2 --groups 1 --yes", 0)
	b.checkOwners([]string{"lost"})
}

// assignToFirstGroup first makes group 2 lose its copy, because a namespace that is served can't be assigned.
func assignToFirstGroup(b *testbed) {
	b.kill("data-2")
	b.putBack("data-2", "")
	b.start("data-2")
	b.command("ns assign lost --to 1 --begin-empty --force", 0)
}

// checkNoForeignKey waits until "lost" is served, and fails if it has another tenant's key.
func (b *testbed) checkNoForeignKey() {
	b.t.Helper()
	b.admin.RetryUntil("serving lost", func(context.Context) error {
		_, err := do(b.Data[0], "lost", "GET owner")
		return err
	})
	b.checkIsolation([]string{"lost"})
}

var advisedCommand = regexp.MustCompile(`atoll (meta recover|(?:ns assign|group set-primary|(?:\w+ )?promote) [\w-]+(?: --[a-z-]+| \d+| \w+-\d)*)`)

// followAdvice runs the first command that the problems name, until only lost writes are left.
func (b *testbed) followAdvice() {
	b.t.Helper()
	var problems []adminapi.ClusterProblem
	for range 10 {
		time.Sleep(5 * time.Second)
		found, err := b.admin.Admin().Problems(b.t.Context())
		if err != nil {
			continue
		}
		problems = slices.DeleteFunc(found.Problems, func(p adminapi.ClusterProblem) bool { return p.Code == "lost_writes" })
		if len(problems) == 0 {
			return
		}
		if match := advisedCommand.FindStringSubmatch(fmt.Sprint(problems)); match != nil {
			stdout, stderr, err := b.admin.CLI(strings.Fields(match[1])...)
			b.t.Logf("%s: %v: %s%s", match[0], err, stdout, stderr)
		}
	}
	b.t.Fatalf("the advice doesn't solve %+v", problems)
}

// Two of a group's three disks are older, as are two of the three metadata disks.
func TestAdviceRestoresDurableWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, c := range []struct {
		name        string
		shape       cluster.Shape
		older, late string
		changes     bool // The metadata changes after the writes, and after the separate data nodes have stopped.
	}{
		{"same metadata", threeServers, "meta-1 meta-2", "meta-3", false},
		{"newer metadata", threeServers, "meta-1 meta-2", "meta-3", true},
		{"only a voter has newer metadata", cluster.Shape{Groups: []int{3}, Metas: 3}, "meta-1 meta-2 data-1 data-2", "meta-3 data-3", true},
	} {
		run(t, c.name, false, func(t *testing.T) {
			b := start(t, c.shape)
			tenants := b.createTenants("common", 1, "durable")
			b.writeOwners(tenants)
			b.copyFiles(c.older)
			for i := range 20 {
				await(b.runningDataNodes()[0], "common0", "INCR counter", fmt.Sprint(i+1))
			}
			b.kill("data-1 data-2 data-3")
			if c.changes {
				b.createTenants("lost", 1, "async")
			}
			time.Sleep(300 * time.Millisecond)
			b.kill("meta-1 meta-2 meta-3")
			b.putBack(c.older, "")
			b.start(c.older)
			b.writeOwners(tenants)
			b.start(c.late)
			b.followAdvice()
			for _, p := range b.runningDataNodes() {
				await(p, "common0", "GET counter", "20")
			}
		})
	}
}

// The metadata knows of a move that neither group's disk has. The source then has the only copy, whose grace period must not end.
func TestOnlyCopyIsKept(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	run(t, "move", false, func(t *testing.T) {
		const older = "meta-1 data-1 data-2"
		b := start(t, cluster.Shape{Groups: []int{1, 1, 1}, Prepare: func(p *cluster.Process) {
			if p.Kind == "meta" {
				p.Args = append(p.Args, "--delete-grace", "1m")
			}
		}})
		tenants := b.createTenants("common", 1, "local")
		b.writeOwners(tenants)
		b.copyFiles(older)
		b.command("ns move common0 --to 2", 0)
		time.Sleep(time.Second)
		b.kill(older + " data-3")
		b.putBack(older, "")
		b.start(older + " data-3")
		b.awaitProblems(outdated)
		b.requireExit("meta recover", 5, "set aside")
		time.Sleep(2 * time.Minute)
		b.followAdvice()
		b.checkOwners(tenants)
	})
}
