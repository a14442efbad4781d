package outage

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// serverPair is one server in each of two regions, as in the manual's drill.
type serverPair struct {
	east, west *cluster.Process
	token      string
}

func startServerPair(t *testing.T) serverPair {
	if !*outages {
		t.Skip("-outages runs it")
	}
	r := cluster.StartRegions(t, cluster.Shape{Groups: []int{1}, Servers: true, Args: []string{"--backup-log-every", "1s"}})
	pair := serverPair{east: r.East.Metas[0], west: r.West.Metas[0], token: r.Groups[0].CreateNamespace("shop")}
	pair.east.AwaitReply(pair.token, "SET key common", "OK")
	pair.west.AwaitReply(pair.token, "GET key", "common")
	return pair
}

// retryCommand repeats an operator's command until it succeeds.
func retryCommand(p *cluster.Process, command string) {
	p.T.Helper()
	p.RetryUntil("accepting "+command, func(context.Context) error {
		if _, stderr, err := p.CLI(strings.Fields(command)...); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}

// TestLostRestoreAfterSwitchingBack requires that the writes that a promotion has lost can be restored after a failback, without
// overwriting newer ones.
func TestLostRestoreAfterSwitchingBack(t *testing.T) {
	p := startServerPair(t)
	p.west.Kill()
	p.east.AwaitReply(p.token, "MSET key lost contested lost", "OK")
	p.east.Stop()
	p.west.Start()
	retryCommand(p.west, "region promote --accept-loss")
	p.west.AwaitReply(p.token, "SET contested newer", "OK")
	p.east.Start()
	retryCommand(p.west, "region switch east")
	p.west.Kill()
	p.east.RequireExit("lost restore "+cluster.FlagValue(p.east.Args, "--node-id"), 0, "1 keys were restored, and 1 were skipped")
	p.east.RequireReplies(p.token, "MGET key contested", "[lost newer]")
}

// TestBackupsAfterADrill lets a drill take the backups' destination over. The advice of status must resume the real cluster's backups.
func TestBackupsAfterADrill(t *testing.T) {
	p := startServerPair(t)
	place := t.TempDir()
	p.east.MustCLI("backup", "schedule", "--to", place)
	retryCommand(p.east, "backup run")
	p.east.Stop()
	retryCommand(p.west, "region promote --accept-loss")
	p.west.AwaitReply(p.token, "SET key drill", "OK")
	retryCommand(p.west, "backup run")
	p.west.Kill()
	p.west.Wipe()

	p.east.Start()
	p.east.AwaitReply(p.token, "SET key real", "OK")
	problems := p.east.AwaitProblems(`backup_failing .*was promoted`)
	advice := regexp.MustCompile(`backup_failing .*?run atoll (backup schedule --to ([^,]+))`).FindStringSubmatch(problems)
	if advice == nil {
		t.Fatalf("status gives no way on:\n%s", problems)
	}
	retryCommand(p.east, advice[1])
	retryCommand(p.east, "backup run")
	cluster.StartServer(t, "--from", advice[2]).RequireReplies(p.token, "GET key", "real")
}
