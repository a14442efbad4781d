package consensus

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A request file in the data directory creates one admin token, which is audited. A token that is still valid is not
// replaced.
func TestRecoverAdmin(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := testConfig(t, t.TempDir())
		n := run(t, c)
		n.ready()
		admins := func() (ids []string) {
			for token := range n.State().Tokens(n.State().Cluster().DefaultNamespaceId) {
				if token.Role == atollpb.Role_ROLE_ADMIN {
					ids = append(ids, token.Id)
				}
			}
			return ids
		}
		ask := func() {
			t.Helper()
			if err := AskAdminToken(c.AdminTokenFile); err != nil {
				t.Fatal(err)
			}
			for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
				if _, err := os.Stat(c.AdminTokenFile + AskedSuffix); err != nil {
					return
				}
				if time.Now().After(deadline) {
					t.Fatal("nobody has made the token that was asked for")
				}
			}
		}
		before := admins()
		ask()
		if after := admins(); !slices.Equal(after, before) {
			t.Errorf("admins %q beside a good token, want %q", after, before)
		}
		if err := os.Remove(c.AdminTokenFile); err != nil {
			t.Fatal(err)
		}
		ask()
		secret, err := os.ReadFile(c.AdminTokenFile)
		if err != nil {
			t.Fatal(err)
		}
		token := n.State().TokenByHash(HashSecret(n.State().Cluster().TokenKey, strings.TrimSpace(string(secret))))
		if token.GetRole() != atollpb.Role_ROLE_ADMIN || len(admins()) != len(before)+1 {
			t.Fatalf("the file's token is %v, admins %q", token, admins())
		}
		recorded := false
		for r := range n.State().Audit(0) {
			recorded = recorded || r.Action == "create-token" && r.Actor == c.NodeID
		}
		if !recorded {
			t.Error("the audit doesn't have it")
		}
		n.cancel() // else Run and the call below may both move the file
		n.ran <- <-n.ran
		// Simulate a node that stopped after creating the token but before renaming the file, and then got a second
		// request.
		if err := os.Rename(c.AdminTokenFile, c.AdminTokenFile+AskedSuffix); err != nil {
			t.Fatal(err)
		}
		if err := AskAdminToken(c.AdminTokenFile); err != nil {
			t.Fatal(err)
		}
		if err := n.recoverAdminToken(t.Context(), n.State().Cluster()); err != nil {
			t.Fatal(err)
		}
		if again, err := os.ReadFile(c.AdminTokenFile); err != nil || string(again) != string(secret) || len(admins()) != len(before)+1 {
			t.Errorf("%q, %v, admins %q after a stop in between", again, err, admins())
		}
	})
}
