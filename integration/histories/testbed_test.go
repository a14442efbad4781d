package histories

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestMain(m *testing.M) {
	simulation.Main(m, simulation.Tiers{
		Medium: []string{
			"TestAdviceRestoresDurableWrites/same_metadata",
			"TestEarlierServicesReturn/one_restore",
			"TestInterruptedRecovery/adopting",
			"TestNoFalseAlarm/one_older_disk",
			"TestOlderDiskCommitsADiscardedEntry/a_token",
			"TestRecoveryChoices/keep_the_service's_branch",
			"TestReusedIDs/no_move",
			"TestReusedIDs/twin_split",
			"TestRollback/folder_of_a_single_server",
			"TestRollback/running_witnesses",
			"TestRollbackOfAMajority/all_voters",
		},
	})
}

// run runs a case in the simulation and, in the long tier, also with real processes if it asks for that.
func run(t *testing.T, name string, withProcesses bool, body func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		simulation.Run(t, body)
	})
	if withProcesses {
		t.Run(name+" with real processes", func(t *testing.T) {
			sizetest.LongOnly(t)
			body(t)
		})
	}
}

// testbed is a cluster with tenants. Its methods take lists of node ids, separated by spaces.
type testbed struct {
	*cluster.Cluster
	t      *testing.T
	admin  *cluster.Process  // The metadata node that the operator uses.
	copies map[string]string // Older copies of directories, by directory.
}

func start(t *testing.T, shape cluster.Shape) *testbed {
	c := cluster.Start(t, shape)
	return &testbed{Cluster: c, t: t, admin: c.Metas[0], copies: map[string]string{}}
}

func idOf(p *cluster.Process) string { return cluster.FlagValue(p.Args, "--node-id") }

func (b *testbed) nodes(ids string) []*cluster.Process {
	return slices.DeleteFunc(b.All(), func(p *cluster.Process) bool { return !slices.Contains(strings.Fields(ids), idOf(p)) })
}

func (b *testbed) runningDataNodes() []*cluster.Process {
	return slices.DeleteFunc(b.All(), func(p *cluster.Process) bool { return p.Kind == "meta" || !p.Running() })
}

func (b *testbed) kill(ids string) {
	cluster.Logf("killing %s", ids)
	for _, p := range b.nodes(ids) {
		p.Kill()
	}
}

func (b *testbed) start(ids string) {
	cluster.Logf("starting %s", ids)
	for _, p := range b.nodes(ids) {
		p.Start()
	}
}

// copyFiles copies the nodes' directories. A simulated node keeps running, so its copy is from the middle of a term.
func (b *testbed) copyFiles(ids string) {
	for _, p := range b.nodes(ids) {
		if cluster.Simulated() {
			time.Sleep(time.Nanosecond) // The clock advances only when all other goroutines wait.
		} else {
			p.Stop()
		}
		b.copies[p.Dir] = b.t.TempDir()
		cluster.Must(b.t, os.CopyFS(b.copies[p.Dir], os.DirFS(p.Dir)))
		b.StartAll()
		b.awaitInSync()
	}
}

// putBack replaces the directories of stopped nodes with their copies, or only one folder in each.
func (b *testbed) putBack(ids, folder string) {
	for _, p := range b.nodes(ids) {
		dir := filepath.Join(p.Dir, folder)
		// The folder "data" keeps its inode, as on a volume that is rolled back. A new one would count as a reboot.
		for _, pattern := range []string{"*", "data/*"} {
			names, _ := filepath.Glob(filepath.Join(dir, pattern))
			for _, name := range names {
				if name != filepath.Join(p.Dir, "data") {
					cluster.Must(b.t, os.RemoveAll(name))
				}
			}
		}
		cluster.Must(b.t, os.CopyFS(dir, os.DirFS(filepath.Join(b.copies[p.Dir], folder))))
	}
}

func (b *testbed) awaitInSync() {
	for _, g := range b.Groups {
		if len(g.Nodes) > 1 {
			g.AwaitInSync()
		}
	}
}

// command repeats an atoll command until it ends with one of the exit codes, and returns its output.
func (b *testbed) command(line string, codes ...int) (output string) {
	b.t.Helper()
	b.admin.RetryUntil("running "+line, func(context.Context) error {
		stdout, stderr, err := b.admin.CLI(strings.Fields(line)...)
		output = stdout + stderr
		if !slices.Contains(codes, cluster.ExitCode(err)) {
			return fmt.Errorf("exit code %d: %s", cluster.ExitCode(err), output)
		}
		return nil
	})
	return output
}

// requireExit runs an atoll command once.
func (b *testbed) requireExit(line string, code int, texts ...string) {
	b.t.Helper()
	stdout, stderr, err := b.admin.CLI(strings.Fields(line)...)
	cluster.Logf("atoll %s: %s%s", line, stdout, stderr)
	missing := func(text string) bool { return !strings.Contains(stdout+stderr, text) }
	if cluster.ExitCode(err) != code || slices.ContainsFunc(texts, missing) {
		b.t.Fatalf("atoll %s: %v, want exit code %d and %q:\n%s%s", line, err, code, texts, stdout, stderr)
	}
}

// awaitProblems waits until the cluster's problems are exactly the given ones, apart from lost writes.
func (b *testbed) awaitProblems(want ...string) {
	b.t.Helper()
	client := b.admin.Admin()
	b.admin.RetryUntil(fmt.Sprintf("having the problems %q", want), func(ctx context.Context) error {
		found, err := client.Problems(ctx)
		var codes []string
		for _, p := range found.Problems {
			if p.Code != "lost_writes" {
				codes = append(codes, p.Code)
			}
		}
		if err == nil && !slices.Equal(codes, want) {
			return fmt.Errorf("it has %+v", found.Problems)
		}
		return err
	})
}

func secretOf(name string) string { return "the-long-secret-of-" + name }

// createTenants creates namespaces in all groups.
func (b *testbed) createTenants(prefix string, count int, durability string) (names []string) {
	b.t.Helper()
	client := b.admin.Admin()
	for i := range count {
		name := fmt.Sprint(prefix, i)
		in := adminapi.CreateNamespace{Name: name, Durability: durability, Group: uint32(1 + i%len(b.Groups)), Token: &adminapi.CreateToken{Secret: secretOf(name)}}
		b.admin.RetryUntil("creating "+name, func(ctx context.Context) error {
			_, err := client.CreateNamespace(ctx, in, adminapi.WithIdempotencyKey("the creation of "+name), adminapi.WaitApplied(time.Second))
			return err
		})
		names = append(names, name)
	}
	return names
}

// writeOwners gives each tenant the key "owner", whose value is its name.
func (b *testbed) writeOwners(names []string) {
	b.t.Helper()
	for _, name := range names {
		await(b.runningDataNodes()[0], name, "SET owner "+name, "OK")
	}
}

// checkOwners waits until every data node serves the tenants' keys. No node may show another tenant's key before that.
func (b *testbed) checkOwners(names []string) {
	b.t.Helper()
	b.checkIsolation(names)
	for _, p := range b.runningDataNodes() {
		for _, name := range names {
			await(p, name, "GET owner", name)
		}
	}
}

func (b *testbed) checkIsolation(names []string) {
	b.t.Helper()
	for _, p := range b.runningDataNodes() {
		for _, name := range names {
			if owner, err := do(p, name, "GET owner"); err == nil && owner != name && owner != noValue {
				b.t.Fatalf("on %s, %s reads the key of %s", idOf(p), name, owner)
			}
		}
	}
}

const noValue = "(nil)"

// do sends a command with a tenant's token.
func do(p *cluster.Process, tenant, command string) (string, error) {
	client := p.Redis(secretOf(tenant), func(o *redis.Options) { o.MaxRetries = -1 })
	defer client.Close()
	var args []any
	for word := range strings.FieldsSeq(command) {
		args = append(args, word)
	}
	reply, err := client.Do(p.T.Context(), args...).Result()
	if errors.Is(err, redis.Nil) {
		return noValue, nil
	}
	return fmt.Sprint(reply), err
}

// await repeats a command until its reply is want, or its error contains it.
func await(p *cluster.Process, tenant, command, want string) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprintf("answering %s of %s with %s on %s", command, tenant, want, idOf(p)), func(context.Context) error {
		reply, err := do(p, tenant, command)
		if reply == want || err != nil && strings.Contains(err.Error(), want) {
			return nil
		}
		return errors.Join(fmt.Errorf("it answers %q", reply), err)
	})
}
