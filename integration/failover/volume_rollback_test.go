package failover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestVolumeRolledBack rolls the primary's volume back in place, so that boot id, device and inode stay the same. The
// primary must wait for its replica, which takes over with the longer log although failover is off.
func TestVolumeRolledBack(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 2)
		g.Meta.DisableFailover()
		a, b := g.Nodes[0], g.Nodes[1]
		fill := func(prefix string) {
			for i := range 50 {
				a.RequireReplies("", fmt.Sprintf("SET %s%d x", prefix, i), "OK")
			}
		}
		fill("common")
		a.Stop()
		data, before := filepath.Join(a.Dir, "data"), t.TempDir()
		cluster.Must(t, os.CopyFS(before, os.DirFS(data)))
		a.Restart()
		fill("lost")
		b.AwaitReply("", "GET lost49", "x")
		b.Stop()
		a.Stop()
		entries, err := os.ReadDir(data)
		for _, e := range entries {
			err = errors.Join(err, os.RemoveAll(filepath.Join(data, e.Name())))
		}
		cluster.Must(t, errors.Join(err, os.CopyFS(data, os.DirFS(before))))
		a.Start()
		a.WaitLog("fenced an epoch")
		for _, command := range [][]any{{"SET", "early", "x"}, {"GET", "common0"}} {
			if _, err := a.Do(t.Context(), "", command...); !strings.Contains(fmt.Sprint(err), "may be an older copy") {
				t.Errorf("before the replica is back, %v gets the error %v", command, err)
			}
		}
		b.Start()
		a.AwaitReply("", "GET lost49", "x")
		fill("new")
		b.RequireReplies("", "EXISTS common0 lost0 new49", "3")
	})
}

// A restarted replica can't take over without force while its primary is down. The attempt must end, and say why.
func TestSwitchoverToARestartedReplicaEnds(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 2)
		g.AwaitInSync()
		g.Update(adminapi.UpdateGroup{Failover: new(false), MinInSync: 2})
		primary, replica := g.Nodes[0], g.Nodes[1]
		replica.Kill()
		primary.Kill()
		replica.Start()
		g.Meta.AwaitOutput(g.IDs[1], "group", "set-primary", g.IDs[1], "--dry-run")
		g.Meta.CommandFails("must confirm that its disk is not an older copy", "group", "set-primary", g.IDs[1])
		if fences := strings.Count(replica.Log(), "fenced an epoch"); fences != 1 {
			t.Errorf("the replica was asked for %d promises", fences)
		}
		g.Meta.RequireExit("group set-primary --accept-loss", 0, "lost writes")
		replica.AwaitReply("", "SET a b", "OK")
	})
}
