package security

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestMisplacedSecrets types secrets where an id or a name belongs. None may be printed, logged or stored, and the
// commands that revoke must revoke.
func TestMisplacedSecrets(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s, ctx := cluster.StartServer(t, "--log-level", "debug"), t.Context()
		generated := s.CreateNamespace("acme")
		const chosen = "0123456789abcdef0123456789abcdef" // It has the form of a token's id.
		s.CreateToken("acme", chosen)
		joinToken := s.Invite(adminapi.CreateInvite{})
		secrets := canaries{"admin token": s.AdminToken(), "generated secret": generated, "chosen secret": chosen, "join token": joinToken, "mistyped secret": "mistyped-secret"}
		s.CreateNamespace("other")
		run := func(succeeds bool, line string) string {
			t.Helper()
			stdout, stderr, err := s.CLI(strings.Fields(line)...)
			if (err == nil) != succeeds {
				t.Errorf("atoll %s: %v: %s%s", line, err, stdout, stderr)
			}
			secrets.check(t, "the output of atoll "+line, []byte(stdout+stderr))
			return stdout + stderr
		}
		monitor := startMonitor(t, s)
		for _, secret := range []string{generated, chosen} {
			for _, line := range []string{
				"ns create %s", "ns show %s", "ns update acme --label key=%s", "ns clone acme %s", "token create acme --label %s", "token list %s",
				"token rotate acme %s", "token update acme %s --label x", "token revoke other %s", "token revoke %s acme",
				"node remove %s", "node invite --for %s", "node uninvite %s", "group set-primary 1 %s", "meta remove %s", "audit list --namespace %s",
			} {
				run(false, fmt.Sprintf(line, secret))
			}
			for _, command := range [][]any{{"NAMESPACE", "ADD", secret, "the-name-of-a-namespace"}, {"NAMESPACE", "DEL", secret}} {
				reply, err := s.Do(ctx, s.AdminToken(), command...)
				if err == nil {
					t.Errorf("NAMESPACE %s was accepted", command[1])
				}
				secrets.check(t, "the reply to NAMESPACE", fmt.Append(nil, reply, err))
			}
		}
		run(false, "token "+generated)
		run(false, "token revoke acme mistyped-secret")
		run(false, "data --data-dir "+t.TempDir()+" --join "+joinToken)
		run(false, "data --data-dir "+t.TempDir()+" --join "+s.ClusterAddr+" --node-id "+generated)
		secrets.check(t, "MONITOR", []byte(monitor()))

		for i, secret := range []string{generated, chosen} {
			line := fmt.Sprintf("token revoke acme %s --idempotency-key the-key-of-request-%d", secret, i)
			if first, again := run(true, line), run(true, line); !strings.Contains(first, "tok_") || again != first {
				t.Errorf("the revocation printed %q, and its retry %q", first, again)
			}
			if _, err := s.Do(ctx, secret, "PING"); err == nil {
				t.Error("the revoked token still works")
			}
			run(false, "token revoke acme "+secret)
		}
		run(true, "node uninvite "+joinToken)
		if invites := apiGet(t, s, "/v1/invites"); strings.Contains(string(invites), "expires_at") {
			t.Errorf("the invitation is still open: %s", invites)
		}
		secrets.check(t, "the server's log", []byte(s.Log()))
		checkFiles(t, s, secrets)
	})
}
