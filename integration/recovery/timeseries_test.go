package recovery

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// expectWords checks the whole reply to a command.
func (c *recoveryCluster) expectWords(namespace, command, want string) {
	c.Helper()
	if got, err := c.session(namespace).Do(strings.Fields(command)...); err != nil || strings.Join(got, " ") != want {
		c.Errorf("%s in %s: got %q, %v, want %q", command, namespace, got, err, want)
	}
}

// A rule's open bucket and the index of labels last through a move, a restore and a split. No shard gets half of a rule.
func TestRulesAndLabelsThroughRecovery(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		s := c.session("acme")
		s.Expect("TS.CREATE raw", "OK", "TS.CREATE sum LABELS kind sum", "OK", "TS.CREATERULE raw sum AGGREGATION sum 100", "OK", "TS.ADD raw 1 1", "1")
		for key := range strings.FieldsSeq("a b c d") {
			s.Expect(fmt.Sprint("TS.ADD ", key, " 1 2 LABELS kind gauge"), "1")
		}
		c.move()
		c.session("acme").Expect("TS.ADD raw 2 20", "2")
		at := restorePoint()

		c.tokens["sharded"] = c.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "sharded", Shards: 4, Group: 1})
		c.meta.CommandFails(`compaction rule from "raw"`, "ns", "clone", "acme", "sharded")
		c.succeed("ns", "restore", "acme", "--at", at, "--into", "sharded", "--only", "?")
		c.expectWords("sharded", "TS.QUERYINDEX kind=gauge", "a b c d")
		c.session("sharded").Expect("TS.CREATERULE a b AGGREGATION sum 100", "CROSSSLOT")

		c.meta.CommandFails("has a rule for a key in another slot", "ns", "reshard", "acme", "--shards", "4", "--dry-run", "--force")
		c.session("acme").Expect("RENAME sum {raw}sum", "OK")
		at = restorePoint()
		c.session("acme").Expect("TS.ADD raw 3 5000", "3", "DEL a", "1", "TS.ALTER b LABELS kind other", "OK")
		c.succeed("ns", "restore", "acme", "--at", at)
		c.expectWords("acme", "TS.QUERYINDEX kind=gauge", "a b c d")

		c.reshard(4)
		c.session("acme").Expect("TS.ADD raw 4 300", "4", "TS.ADD raw 100 0", "100")
		c.expectWords("acme", "TS.MGET FILTER kind=sum", "{raw}sum 0 321")
		c.expectWords("acme", "TS.MRANGE - + FILTER kind=gauge GROUPBY kind REDUCE sum", "kind=gauge 1 8")
		cluster.KillAndVerifyStores(c.groups...)
	})
}
