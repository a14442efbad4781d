package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	createRecoveredIndex = "FT.CREATE docs PREFIX 1 doc: SCHEMA tag TAG body TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
	recoveredFields      = " tag a body words v abcdefgh"
)

func (c *recoveryCluster) session(namespace string) cluster.Session {
	return cluster.OpenSession(c.T, c.owner(namespace).Primary(), c.tokens[namespace])
}

// expectFound checks which keys a query of all the index's fields finds.
func (c *recoveryCluster) expectFound(namespace string, want ...string) {
	c.Helper()
	got, err := c.session(namespace).Do("FT.SEARCH", "docs", "(@tag:{a} word)=>[KNN 10 @v $p]", "NOCONTENT", "PARAMS", "2", "p", "abcdefgh", "DIALECT", "2")
	cluster.Must(c.T, err)
	if slices.Sort(got[1:]); got[0] != fmt.Sprint(len(want)) || !slices.Equal(got[1:], want) {
		c.Errorf("a search in %s finds %q, want %q", namespace, got, want)
	}
}

// Indexes come back from saves, from another group and from backups. Several shards get only their keys.
func TestRestoresOfIndexes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		c.session("acme").Expect(createRecoveredIndex, "OK")
		empty := restorePoint()
		c.move()
		c.session("acme").Expect("HSET doc:1"+recoveredFields, "3", "HSET doc:2"+recoveredFields, "3")
		c.succeed("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
		c.succeed("backup", "run")
		c.succeed("backup", "verify")
		filled := restorePoint()
		for _, g := range c.groups {
			name := fmt.Sprint("clone-", g.ID)
			c.tokens[name] = g.CreateNamespace(name)
			c.succeed("ns", "clone", "acme", name)
			c.session(name).Expect("HSET doc:3"+recoveredFields, "3", "DEL doc:1", "1")
			c.expectFound(name, "doc:2", "doc:3")
		}

		c.move()
		c.succeed("ns", "restore", "acme", "--at", empty)
		c.expectFound("acme")
		c.meta.CommandFails("has search indexes", "ns", "clone", "clone-1", "acme")
		c.succeed("ns", "restore", "acme", "--at", filled, "--only", "*2")
		c.expectFound("acme", "doc:2")

		c.tokens["sharded"] = c.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "sharded", Shards: 2, Group: 1})
		for _, source := range []string{"clone-1", "clone-2"} {
			c.meta.CommandFails("search indexes, which a namespace with several shards can't have", "ns", "clone", source, "sharded")
		}
		c.succeed("ns", "restore", "acme", "--at", filled, "--into", "sharded", "--only", "*")
		c.session("sharded").Expect("DBSIZE", "2", createRecoveredIndex, "several shards")

		awaitArchives(c.meta, 2)
		c.groups[1].Nodes[0].Kill()
		c.succeed("ns", "restore", "acme", "--at", filled)
		c.expectFound("acme", "doc:1", "doc:2")
		cluster.KillAndVerifyStores(c.groups...)
	})
}

func TestReshardWithIndexes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		s := c.session("acme")
		for _, line := range []string{createRecoveredIndex, "FLUSHALL"} {
			s.Expect(line, "OK")
			c.meta.CommandFails("can't have search indexes", "ns", "reshard", "acme", "--shards", "2", "--dry-run", "--force")
		}
		c.succeed("ns", "unflush", "acme")
		s.Expect("HSET doc:1"+recoveredFields, "3", "FT.DROPINDEX docs", "OK")
		c.reshard(2)
		c.session("acme").Expect("HLEN doc:1", "3")
		cluster.KillAndVerifyStores(c.groups...)
	})
}

// The list of lost writes has documents, and neither index rows nor definitions. A document that is written back is indexed again.
func TestLostWritesOfDocuments(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 2, 1)
		c.session("acme").Expect(createRecoveredIndex, "OK", "HSET doc:1"+recoveredFields, "3")
		node := c.loseWrites(func(client *redis.Client) {
			dataset.Apply(t, client, [][]string{{"DEL", "doc:1"}, strings.Fields("HSET doc:2" + recoveredFields), strings.Fields("FT.CREATE lost SCHEMA tag TAG")})
		})
		if got := lostShown(c.meta, node); len(got) != 2 {
			t.Errorf("lost show lists %q", got)
		}
		c.expectFound("acme", "doc:1")
		c.succeed("lost", "restore", node)
		c.expectFound("acme", "doc:2")
		cluster.KillAndVerifyStores(c.groups...)
	})
}
