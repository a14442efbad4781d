package regions

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const successorSecret = "the-secret-of-the-successor"

func simulateLockout(t *testing.T, name string, shape cluster.Shape, body func(*failbackBed)) {
	t.Run(name, func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) { body(startFailbackBed(t, shape)) })
	})
}

// loseChanges runs commands in the east while the west is cut off, promotes the west, and waits for the failback.
func (b *failbackBed) loseChanges(commands ...string) {
	b.Cut()
	for _, command := range commands {
		b.run(b.east, strings.Replace(command, "ID", b.leakedID, 1))
	}
	b.promote()
	b.Heal()
	b.awaitReturn()
}

// A tenant's token is replaced while the standby is cut off. The failback ends the old token, and the new one is lost.
func TestLockedOutTenant(t *testing.T) {
	const create = "token create shop --wait 0s --secret " + successorSecret
	for name, commands := range map[string][]string{
		"rotated":         {"token rotate shop ID --wait 0s --secret " + successorSecret},
		"with an overlap": {"token rotate shop ID --wait 0s --overlap 10s --secret " + successorSecret},
		"revoked":         {create, "token revoke shop ID --wait 0s"},
		"expired":         {create, "token update shop ID --wait 0s --expires 5s"},
	} {
		for _, layout := range []string{"one server", "small"} {
			simulateLockout(t, layout+" "+name, layouts[layout], func(b *failbackBed) {
				b.loseChanges(commands...)
				b.endLockout()
			})
		}
	}
}

func (b *failbackBed) endLockout() {
	time.Sleep(10 * time.Second) // The overlap ends.
	node := b.West.Data()[0]
	for _, secret := range []string{leakedSecret, successorSecret} {
		if _, err := node.Do(b.T.Context(), secret, "PING"); err == nil {
			b.T.Fatalf("%s works", secret)
		}
	}
	command := awaitAdvice(b.west, "lost_changes")
	if command != "token create shop --role read-write" {
		b.T.Fatalf("status advises %q", command)
	}
	if !slices.ContainsFunc(problems(b.east), func(p adminapi.ClusterProblem) bool { return p.Subject == "namespace shop" }) {
		b.T.Error("status doesn't name the tenant")
	}
	b.run(b.west, command+" --secret "+successorSecret)
	b.awaitKey(node, successorSecret, "common")
	b.run(b.west, awaitAdvice(b.west, "lost_changes"))
	b.west.CommandSucceeds(strings.Fields(checkStatus)...)
}

// A rotation passes the expiry on, so the advice must not give the tenant a token without one.
func TestLockoutKeepsTheExpiry(t *testing.T) {
	sizetest.LongOnly(t)
	simulateLockout(t, "rotated", layouts["one server"], func(b *failbackBed) {
		b.run(b.east, "token update shop "+b.leakedID+" --expires 2h")
		b.loseChanges("token rotate shop ID --wait 0s --secret " + successorSecret)
		time.Sleep(10 * time.Second)
		b.run(b.west, awaitAdvice(b.west, "lost_changes"))
		tokens, err := b.west.Admin().Tokens(b.T.Context(), "shop")
		cluster.Must(b.T, err)
		newest := slices.MaxFunc(tokens, func(a, b adminapi.Token) int { return a.CreatedAt.Compare(b.CreatedAt) })
		if newest.ExpiresAt == nil || time.Until(*newest.ExpiresAt) < time.Hour || time.Until(*newest.ExpiresAt) > 2*time.Hour {
			b.T.Errorf("the new token expires at %v", newest.ExpiresAt)
		}
		b.run(b.west, awaitAdvice(b.west, "lost_changes"))
		b.west.CommandSucceeds(strings.Fields(checkStatus)...)
	})
}

func TestLockedOutAdmin(t *testing.T) {
	sizetest.LongOnly(t)
	simulateLockout(t, "rotated", layouts["one server"], func(b *failbackBed) {
		tokens, err := b.east.Admin().Tokens(b.T.Context(), "default")
		cluster.Must(b.T, err)
		b.loseChanges("token rotate default " + tokens[0].ID + " --wait 0s --secret " + successorSecret)
		b.west.CommandFails("run atoll token recover", "status")
		b.west.CommandFails("run atoll token recover", "status", "--token", successorSecret)
		b.west.TokenDir = b.west.Dir
		b.west.CommandSucceeds("token", "recover")
		b.run(b.west, awaitAdvice(b.west, "lost_changes"))
		b.west.CommandSucceeds(strings.Fields(checkStatus)...)
	})
}
