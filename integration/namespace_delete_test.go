package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// During the grace period no node serves a deleted namespace, and undeleting it brings its data back, also after a
// restart. A purge removes it from every node.
func TestUndeleteWithinGracePeriod(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t, "--delete-grace", "1h")
	d := s.StartDataNode()
	d.WaitReady()
	ctx, admin := t.Context(), s.Admin()
	made, err := admin.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "acme", Token: &adminapi.CreateToken{}}, adminapi.WaitApplied(cluster.ReadyWait))
	if err != nil {
		t.Fatal(err)
	}
	mustDo := func(p *cluster.Process, token, want string, args ...any) {
		t.Helper()
		if got, err := p.Do(ctx, token, args...); err != nil || fmt.Sprint(got) != want {
			t.Fatalf("%v: %v, %v, want %s", args, got, err, want)
		}
	}
	mustDo(s, made.Token.Secret, "OK", "SET", "k", "v")
	if out := s.MustCLI("ns", "delete", "acme", "--wait", "60s"); !strings.Contains(out, "PURGE AT") {
		t.Errorf("deleted: %s", out)
	}
	for _, p := range []*cluster.Process{s, d} {
		if _, err := p.Do(ctx, made.Token.Secret, "GET", "k"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
			t.Errorf("a token of a deleted namespace: %v", err)
		}
	}
	s.Kill()
	s.Restart()
	s.AwaitNodeID(d) // Otherwise commands warn that the node hasn't reported since the restart.
	other, err := s.Admin().CreateNamespace(ctx, adminapi.CreateNamespace{Name: "acme", Token: &adminapi.CreateToken{}}, adminapi.WaitApplied(cluster.ReadyWait))
	if err != nil {
		t.Fatal(err)
	}
	mustDo(s, other.Token.Secret, "0", "DBSIZE")

	s.MustCLI("ns", "undelete", "acme", "--as", "back", "--secret", "a-secret-of-what-is-back", "--wait", "60s")
	mustDo(s, "a-secret-of-what-is-back", "v", "GET", "k")
	d.RetryUntil("the replica's view", func(ctx context.Context) error {
		_, err := d.Do(ctx, "a-secret-of-what-is-back", "GET", "k")
		return err
	})
	mustDo(d, "a-secret-of-what-is-back", "v", "GET", "k")

	s.MustCLI("ns", "delete", "back", "--wait", "60s")
	s.MustCLI("ns", "purge", fmt.Sprint(made.Namespace.ID))
	s.RetryUntil("the purge of every node", func(ctx context.Context) error {
		list, err := s.Admin().DeletedNamespaces(ctx)
		if err == nil && len(list) > 0 {
			err = fmt.Errorf("%+v", list)
		}
		return err
	})
}
