package regions

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// requireProblem requires that atoll status lists a problem with a code, and with these parts in its summary and its action.
func requireProblem(p *cluster.Process, code, summary, action string) {
	p.T.Helper()
	found := problems(p)
	matches := func(problem adminapi.ClusterProblem) bool {
		return problem.Code == code && strings.Contains(problem.Summary, summary) && strings.Contains(problem.Action, action)
	}
	if !slices.ContainsFunc(found, matches) {
		p.T.Errorf("no %s has %q and %q: %+v", code, summary, action, found)
	}
}

func TestMessagesOfLostChanges(t *testing.T) {
	sizetest.LongOnly(t)
	simulateLockout(t, "one server", layouts["one server"], func(b *failbackBed) {
		b.run(b.east, "ns create late")
		time.Sleep(2 * time.Second)
		b.loseChanges("token rotate shop ID --wait 0s --secret "+successorSecret, "ns suspend late --wait 0s")
		command := awaitAdvice(b.west, "lost_changes")
		requireProblem(b.west, "lost_changes", "suspended (was true, is false)", "")
		requireProblem(b.west, "lost_changes", "namespace late", "repeat this change")
		b.run(b.west, command)
		requireProblem(b.west, "lost_changes", "has been replaced", "--dismiss")
		if stdout, _, _ := b.west.CLI("status"); strings.Contains(stdout, "locked out") {
			b.T.Errorf("the lockout has ended, but status says:\n%s", stdout)
		}
	})
}

func TestMessagesOfARestartedStandby(t *testing.T) {
	sizetest.LongOnly(t)
	simulateLockout(t, "one server", layouts["one server"], func(b *failbackBed) {
		b.East.Kill()
		b.West.Kill()
		b.West.Start()
		time.Sleep(10 * time.Second)
		stdout, stderr, err := b.west.CLI("health", "server", "--resp-addr", b.west.RESPAddr, "--http-addr", b.west.HTTPAddr)
		if err == nil || !strings.Contains(stdout+stderr, "no contact with the active region") {
			b.T.Errorf("health ends with %v:\n%s%s", err, stdout, stderr)
		}
	})
}

func TestMessagesOfALostAdminRotation(t *testing.T) {
	sizetest.LongOnly(t)
	simulateLockout(t, "one server", layouts["one server"], func(b *failbackBed) {
		tokens, err := b.east.Admin().Tokens(b.T.Context(), "default")
		cluster.Must(b.T, err)
		b.Cut()
		b.run(b.east, "token rotate default "+tokens[0].ID+" --wait 0s --secret "+successorSecret)
		for _, want := range []string{"the former admin token", "atoll token recover"} {
			b.west.CommandFails(want, "region", "promote", "--accept-loss", "--token", successorSecret)
		}
		b.promote()
		b.Heal()
		b.awaitReturn()
		b.west.CommandFails("run atoll token recover", "status")
		b.west.TokenDir = b.west.Dir
		if _, stderr, err := b.west.CLI("token", "recover"); err != nil || !strings.Contains(stderr, "if atoll token list __namespace shows a lost one") {
			b.T.Errorf("token recover ends with %v: %s", err, stderr)
		}
	})
}

func TestMessagesWithOneActiveServer(t *testing.T) {
	sizetest.LongOnly(t)
	simulateLockout(t, "one server", layouts["one server"], func(b *failbackBed) {
		b.run(b.east, "ns update shop --durability replicated")
		requireProblem(b.east, "min_insync_low", "", "standbys never count")
		drain := []string{"node", "drain", cluster.FlagValue(b.east.Args, "--node-id")}
		for _, args := range [][]string{append(drain, "--dry-run"), drain} {
			_, stderr, err := b.east.CLI(args...)
			if err == nil || !strings.Contains(stderr, "atoll region switch west") || strings.Contains(stderr, "--accept-loss") {
				b.T.Errorf("%q ends with %v: %s", args, err, stderr)
			}
		}
		b.East.Kill()
		b.promote()
		time.Sleep(time.Minute)
		requireProblem(b.west, "standby_unreachable", "", "the only copy of the writes that the promotion lost")
	})
}
