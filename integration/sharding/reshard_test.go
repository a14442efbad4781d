package sharding

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// untilClusterValues waits until a cluster client reads a value from each of the keys 0 to count-1.
func untilClusterValues(p *cluster.Process, token string, count int, want string) {
	p.T.Helper()
	client := slotAwareClient(p, token)
	for i := range count {
		p.RetryUntil(fmt.Sprint("serving key ", i), func(ctx context.Context) error {
			got, err := client.Get(ctx, fmt.Sprint(i)).Result()
			if errors.Is(err, redis.Nil) || err == nil && got != want {
				p.T.Fatalf("key %d has %d bytes: %v", i, len(got), err)
			}
			return err
		})
	}
}

func TestReshardCommands(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, node := groups[0].Meta, groups[0].Primary()
		token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, ClusterMode: true})
		value := strings.Repeat("v", 64<<10) // At the lowest rate these values take a minute to copy.
		for i := range 64 {
			untilSet(node, token, fmt.Sprint(i), value)
		}
		meta.AwaitOutput(`new +0-8191 +1 .*\nnew +8192-16383 +2 `, "ns", "reshard", "acme", "--shards", "2", "--dry-run")
		_, err := node.Do(t.Context(), token, "EVAL", "return redis.call('EXISTS', 'undeclared')", 0)
		cluster.Must(t, err)
		cluster.WaitFor(t, func() bool {
			_, stderr, err := meta.CLI("ns", "reshard", "acme", "--shards", "2", "--dry-run")
			return err == nil && regexp.MustCompile(`would have been refused in the last \w+: 1\n`).MatchString(stderr)
		})
		meta.CommandFails("pass --yes", "ns", "reshard", "acme", "--shards", "2")
		meta.CommandFails("256", "ns", "reshard", "acme", "--shards", "257", "--yes")
		meta.CommandFails("--shards is missing", "ns", "reshard", "acme")
		meta.CommandFails("is not being resharded", "ns", "reshard", "acme", "--cancel")

		slowly := func() func(pattern string) {
			endsWith := startCLI(meta, "ns", "reshard", "acme", "--shards", "2", "--rate", "64KiB", "--yes")
			meta.AwaitOutput(`acme +1 +1,2 +running +\d +split into 2 shards; copying`, "ns", "moves")
			return endsWith
		}
		endsWith := slowly()
		meta.CLIPrints(`reshard +to 2 shards: running`, "ns", "show", "acme")
		meta.CommandFails("is being resharded", "ns", "move", "acme", "--to", "2")
		meta.CLIPrints(`acme +1 +2 +cancelled`, "ns", "reshard", "acme", "--cancel")
		endsWith(`^exit status 1.*cancelled`)
		endsWith = slowly()
		meta.MustCLI("ns", "reshard", "acme", "--rate", "1GiB")
		raised := time.Now()
		endsWith(`^<nil>.*acme +2 +2 +done`)
		if took := time.Since(raised); took > 5*time.Second {
			t.Errorf("at the higher rate, the split took another %v", took)
		}
		untilClusterValues(node, token, 64, value)

		// Each shard needs more children than one split has.
		count := fmt.Sprint(sizetest.Pick(t, 35, 256))
		meta.CLIPrints(`acme +`+count+` +`+count+` +done`, "ns", "reshard", "acme", "--shards", count)
		untilClusterValues(node, token, 64, value)
		cluster.KillAndVerifyStores(groups...)
	})
}

// splitTwice gives acme three shards in group 2.
func splitTwice(meta *cluster.Process) {
	meta.Reshard("acme", 2, 2)
	meta.Reshard("acme", 3, 2)
}

func TestAssignChildren(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, grace := range map[string]time.Duration{"the parent is sealed": time.Hour, "the parent is dropped": 0} {
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "the_parent_is_sealed")
			simulation.Run(t, func(t *testing.T) {
				c := loseMetadata(t, splitTwice, 0, grace)
				c.meta.AwaitOutput(`(?s)namespace_refused \(critical\) namespace acme: has children.*atoll ns assign acme --children`, "status")
				c.meta.CommandFails("use --children", "ns", "assign", "acme", "--to", "1", "--begin-empty")
				c.meta.AwaitOutput(`0-4095 +2\n.*4096-8191 +2\n.*8192-16383 +2\n`, "ns", "assign", "acme", "--children")
				c.source.AwaitValue(c.token, "key", "new")
				c.meta.Reshard("acme", 4, 1)
				c.target.AwaitValue(c.token, "key", "new")
			})
		})
	}
	t.Run("the seal is lost", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			c := loseMetadata(t, splitTwice, 1, time.Hour)
			c.meta.AwaitStatusProblem(`namespace_conflict \(critical\) namespace acme: has children`)
			c.meta.CommandFails("children that the metadata doesn't list", "ns", "reshard", "acme", "--shards", "2", "--yes")
			c.meta.CommandFails("suspend it first", "ns", "assign", "acme", "--children", "--force")
			c.meta.MustCLI("ns", "suspend", "acme")
			c.meta.AwaitOutput(`8192-16383`, "ns", "assign", "acme", "--children", "--force")
			c.meta.MustCLI("ns", "resume", "acme")
			c.source.AwaitValue(c.token, "key", "new")
		})
	})
}

// An event loop executes short transactions itself, but must leave those for another group to the router.
func TestTransactionsAfterSplit(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		token := groups[0].CreateNamespace("acme")
		groups[0].Meta.Reshard("acme", 2, 1, 2)
		const key, count = "a", 20 // in slot 15495
		for range count {
			client := groups[0].Primary().Redis(token)
			_, err := client.TxPipelined(t.Context(), func(p redis.Pipeliner) error { return p.Incr(t.Context(), key).Err() })
			cluster.Must(t, err)
		}
		if got, err := groups[0].Primary().Do(t.Context(), token, "GET", key); got != fmt.Sprint(count) {
			t.Errorf("after %d transactions the key is %v: %v", count, got, err)
		}
	})
}
