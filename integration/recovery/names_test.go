package recovery

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// createFilled creates a namespace whose keys have one value, and returns a time just after that.
func (c *recoveryCluster) createFilled(name, value string, flags ...string) (at string) {
	c.Helper()
	c.tokens[name] = "the-secret-of-" + name + "-" + value
	c.succeed(append([]string{"ns", "create", name, "--secret", c.tokens[name]}, flags...)...)
	client := c.client(name)
	cluster.Must(c.T, client.FunctionLoad(c.Context(), calledLibrary).Err())
	return setSpreadKeys(c.T, client, value)
}

// Team A has each name at the last save and backup, and team B at the requested time.
func TestRestoreResolvesNamesAsOfItsTime(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := startRecoveryCluster(t, 1, 1)
		fates := map[string][]string{
			"deleted":  {"ns delete NAME"},
			"returned": {"ns rename NAME NAME-b", "ns rename NAME-a NAME"},
		}
		if sizetest.Long(t) {
			fates["purged"] = []string{"ns delete NAME --now --yes"}
			fates["renamed"] = []string{"ns rename NAME NAME-b"}
			fates["replaced"] = []string{"ns delete NAME --now --yes", "ns create NAME"}
		}
		type restore struct {
			name, fate, at string
			group, shards  int
		}
		var restores []*restore
		for fate := range fates {
			restores = append(restores,
				&restore{name: fate, fate: fate, group: 1, shards: 1},
				&restore{name: fate + "-far", fate: fate, group: 2, shards: 1},
				&restore{name: fate + "-sharded", fate: fate, group: 2, shards: 2})
		}
		for _, r := range restores {
			c.createFilled(r.name, "A", "--group", fmt.Sprint(r.group))
		}
		c.succeed("backup", "schedule", "--to", t.TempDir(), "--every", "24h")
		c.succeed("backup", "run")
		cluster.Must(t, c.groups[0].Nodes[0].Redis(c.meta.AdminToken()).Save(t.Context()).Err())
		for _, r := range restores {
			c.succeed("ns", "rename", r.name, r.name+"-a")
			r.at = c.createFilled(r.name, "B", "--group", fmt.Sprint(r.group), "--shards", fmt.Sprint(r.shards))
			for _, line := range fates[r.fate] {
				c.succeed(strings.Fields(strings.ReplaceAll(line, "NAME", r.name))...)
			}
		}
		c.meta.AwaitTombstones(len(restores) / len(fates))
		check := func(r *restore, from string) {
			t.Run(r.name+" from a "+from, func(t *testing.T) {
				c := *c
				c.T = t
				c.expectCopy(r.name+"-"+from, r.shards, "B", "ns", "restore", r.name, "--at", r.at, "--into")
				if r.fate == "returned" || r.fate == "replaced" {
					c.meta.CommandFails("belonged to a different namespace", "ns", "restore", r.name, "--at", r.at)
				}
			})
		}
		for _, r := range restores {
			check(r, "save")
		}
		awaitArchives(c.meta, 2)
		c.groups[1].Nodes[0].Kill()
		for _, r := range restores {
			if r.shards > 1 {
				check(r, "backup")
			} else if r.group == 2 {
				c.succeed("ns", "create", r.name+"-backup", "--group", "1", "--no-token", "--wait", "0")
				check(r, "backup")
			}
		}
	})
}
