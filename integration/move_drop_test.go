package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// A primary drops stale copies while its in-sync replica is down, and is then replaced by that replica. The copies must
// still be listed, so that the new primary drops them too.
func TestDropSurvivesFailover(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	meta := cluster.NewProcess(t, "meta", "--delete-grace", "0")
	meta.Start()
	meta.WaitReady()
	source := &cluster.Group{T: t, ID: 1, Meta: meta}
	source.Join()
	source.Join()
	other := meta.AddGroup(t, 1, nil)
	primary := source.AwaitInSync()
	move := func(name, to string) {
		untilOutput(meta, name, "ns", "move", name, "--to", to, "--force", "--dry-run")
		meta.MustCLI("ns", "move", name, "--to", to, "--force")
	}
	// A revived copy is reported as stray only if a move has brought it. Any other would stay on the disk unnoticed.
	tokens := map[string]string{"arrived": other.CreateNamespace("arrived"), "native": source.CreateNamespace("native")}
	old, replica := source.Nodes[primary], source.Nodes[1-primary]
	for _, token := range tokens {
		untilSet(old, token, "key", "value")
	}
	move("arrived", "1")
	untilValue(replica, tokens["arrived"], "key", "value")
	replica.Kill()
	move("arrived", "2")
	move("native", "2")
	untilDrops := func(p *cluster.Process) {
		p.RetryUntil("dropping both copies", func(context.Context) error {
			if n := strings.Count(p.Log(), "dropped a stale copy"); n != len(tokens) {
				return fmt.Errorf("it has dropped %d", n)
			}
			return nil
		})
	}
	untilDrops(old)

	old.Kill()
	replica.Start()
	untilDrops(replica)
	old.Start()                                                      // It is still in the in-sync set.
	untilOutput(meta, `(?s)(drop-stale-copy.*){3}`, "audit", "list") // The first was that of the other group.
	move("arrived", "1")
	untilValue(replica, tokens["arrived"], "key", "value")
}
