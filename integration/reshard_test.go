package integration

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// untilClusterValues waits until a cluster client reads a value from each of the keys 0 to count-1.
func untilClusterValues(p *cluster.Process, token string, count int, want string) {
	p.T.Helper()
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{p.RESPAddr}, Password: token})
	defer client.Close()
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
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1)
	meta, node := groups[0].Meta, groups[0].Primary()
	token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, ClusterMode: true})
	prints := func(pattern string, args ...string) {
		t.Helper()
		if out := meta.MustCLI(args...); !regexp.MustCompile(pattern).MatchString(out) {
			t.Fatalf("%v printed %s", args, out)
		}
	}
	fails := lostMetadata{meta: meta}.refuses
	value := strings.Repeat("v", 128<<10) // At the lowest rate these values take minutes to copy.
	for i := range 64 {
		_, err := node.Do(t.Context(), token, "SET", i, value)
		cluster.Must(t, err)
	}
	untilOutput(meta, `new +0-8191 +1 .*\nnew +8192-16383 +2 `, "ns", "reshard", "acme", "--shards", "2", "--dry-run")
	_, err := node.Do(t.Context(), token, "EVAL", "return redis.call('EXISTS', 'undeclared')", 0)
	cluster.Must(t, err)
	meta.RetryUntil("counting the script", func(context.Context) error {
		_, stderr, err := meta.CLI("ns", "reshard", "acme", "--shards", "2", "--dry-run")
		if err == nil && !regexp.MustCompile(`would have been refused in the last \w+: 1\n`).MatchString(stderr) {
			err = errors.New(stderr)
		}
		return err
	})
	fails("pass --yes", "ns", "reshard", "acme", "--shards", "2")
	fails("256", "ns", "reshard", "acme", "--shards", "257", "--yes")
	fails("--shards is missing", "ns", "reshard", "acme")
	fails("is not being resharded", "ns", "reshard", "acme", "--cancel")

	slowly := func() <-chan string {
		waited := make(chan string, 1)
		go func() {
			out, stderr, err := meta.CLI("ns", "reshard", "acme", "--shards", "2", "--rate", "64KiB", "--yes")
			waited <- fmt.Sprint(err, out, stderr)
		}()
		untilOutput(meta, `acme +1 +1,2 +running +\d +split into 2 shards; copying`, "ns", "moves")
		return waited
	}
	waited := slowly()
	prints(`reshard +to 2 shards: running`, "ns", "show", "acme")
	fails("is being resharded", "ns", "move", "acme", "--to", "2")
	prints(`acme +1 +2 +cancelled`, "ns", "reshard", "acme", "--cancel")
	if got := <-waited; !strings.Contains(got, "exit status 1") || !strings.Contains(got, "cancelled") {
		t.Fatalf("the command that waited: %s", got)
	}
	waited = slowly()
	meta.MustCLI("ns", "reshard", "acme", "--rate", "1GiB")
	if got := <-waited; !regexp.MustCompile(`(?s)^<nil>.*acme +2 +2 +done`).MatchString(got) {
		t.Fatalf("the command that waited: %s", got)
	}
	untilClusterValues(node, token, 64, value)

	// Each shard needs more children than one split has.
	count := fmt.Sprint(sizetest.Pick(t, 35, 256))
	prints(`acme +`+count+` +`+count+` +done`, "ns", "reshard", "acme", "--shards", count)
	untilClusterValues(node, token, 64, value)
	for _, g := range groups {
		g.Nodes[0].Kill()
		if found := g.Nodes[0].VerifyDataDir().Findings; len(found) > 0 {
			t.Errorf("the store of group %d: %+v", g.ID, found)
		}
	}
}

// loseMetadataOfSplit is like loseMetadata, but acme is split twice, into three shards in group 2.
func loseMetadataOfSplit(t *testing.T, rolledBack int, grace bool) lostMetadata {
	return loseMetadataAfter(t, rolledBack, grace, func(meta *cluster.Process) {
		meta.Reshard("acme", 2, 2)
		meta.Reshard("acme", 3, 2)
	})
}

func TestAssignChildren(t *testing.T) {
	t.Parallel()
	for name, grace := range map[string]bool{"the parent is sealed": true, "the parent is dropped": false} {
		t.Run(name, func(t *testing.T) {
			c := loseMetadataOfSplit(t, 0, grace)
			untilOutput(c.meta, `(?s)namespace_refused \(critical\) namespace acme: has children.*atoll ns assign acme --children`, "status")
			c.refuses("use --children", "ns", "assign", "acme", "--to", "1", "--begin-empty")
			untilOutput(c.meta, `0-4095 +2\n.*4096-8191 +2\n.*8192-16383 +2\n`, "ns", "assign", "acme", "--children")
			untilValue(c.source, c.token, "key", "new")
			c.meta.Reshard("acme", 4, 1)
			untilValue(c.target, c.token, "key", "new")
		})
	}
	t.Run("the seal is lost", func(t *testing.T) {
		c := loseMetadataOfSplit(t, 1, true)
		untilProblem(c.meta, `namespace_conflict \(critical\) namespace acme: has children`)
		c.refuses("children that the metadata doesn't list", "ns", "reshard", "acme", "--shards", "2", "--yes")
		c.refuses("suspend it first", "ns", "assign", "acme", "--children", "--force")
		c.meta.MustCLI("ns", "suspend", "acme")
		untilOutput(c.meta, `8192-16383`, "ns", "assign", "acme", "--children", "--force")
		c.meta.MustCLI("ns", "resume", "acme")
		untilValue(c.source, c.token, "key", "new")
	})
}

// An event loop executes short transactions itself, but must leave those for another group to the router.
func TestTransactionsAfterSplit(t *testing.T) {
	t.Parallel()
	cluster.TolerateStalls(t)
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
}
