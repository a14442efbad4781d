package histories

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// restore starts a service from a backup at a new address, and makes it the operator's.
func (b *testbed) restore(backup string, floor int) {
	b.admin = cluster.NewProcess(b.t, "meta")
	b.requireExit(fmt.Sprintf("meta restore %s --data-dir %s --cluster-addr %s --http-addr %s --floor %d", backup, b.admin.Dir, b.admin.ClusterAddr, b.admin.HTTPAddr, floor), 0)
	b.admin.Restart()
}

// After restores, the earlier services return, and the newest one restarts.
func TestEarlierServicesReturn(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, c := range []struct {
		name      string
		floors    []int
		tooLow    bool
		processes bool
	}{
		{name: "one restore", floors: []int{1000}, processes: true},
		{name: "two restores", floors: []int{1000, 2000}},
		{name: "a low floor", floors: []int{1}, tooLow: true},
		{name: "the same floor twice", floors: []int{1000, 1000}, tooLow: true},
	} {
		run(t, c.name, c.processes, func(t *testing.T) {
			b := start(t, cluster.Shape{Groups: []int{2}})
			kept := b.createTenants("kept", 1, "async")
			b.writeOwners(kept)
			token := b.admin.CreateToken("kept0", secretOf("revoked"))
			backup := filepath.Join(t.TempDir(), "backup")
			b.admin.MustCLI("meta", "backup", backup)
			var earlier []*cluster.Process
			for i, floor := range c.floors {
				b.writeOwners(b.createTenants(fmt.Sprint("dropped", i, "-"), 4, "async"))
				earlier = append(earlier, b.admin)
				b.admin.Kill()
				b.restore(backup, floor)
				if i < len(c.floors)-1 {
					b.awaitProblems()
				}
			}
			if c.tooLow {
				b.awaitProblems(outdated)
				b.requireExit("meta recover", 5, "namespace dropped")
			}
			b.awaitProblems()
			newest := b.admin
			newest.Kill()
			for _, p := range earlier {
				p.Restart()
			}
			b.admin = earlier[0] // The data nodes' join setting still names it.
			b.awaitProblems(outdated)
			b.requireExit("ns create refused", 1, "refuses changes")
			b.requireExit("meta recover", 1, "a restore has replaced")
			b.admin = newest
			newest.Restart()
			b.awaitProblems()
			b.requireExit("token revoke kept0 "+token+" --wait 30s", 0)
			fresh := b.createTenants("fresh", 6, "durable")
			b.checkIsolation(fresh)
			b.writeOwners(fresh)
			b.checkOwners(append(fresh, kept...))
			for _, p := range b.Data {
				await(p, "revoked", "PING", "WRONGPASS")
			}
		})
	}
}
