package deploy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// TestRejoinRaisesNoDivergedAlert scrapes a former primary while it lists its lost writes. The gauge behind AtollDivergedRows stays at zero.
func TestRejoinRaisesNoDivergedAlert(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	const lostKeys = 20_000 // so that many scrapes happen during the listing
	meta, metrics := cluster.NewProcess(t, "meta"), porttest.Addr(t)
	meta.Start()
	meta.WaitReady()
	a := meta.StartDataNode("--node-id", "data-1", "--metrics-addr", metrics)
	a.WaitReady()
	b := meta.StartDataNode("--node-id", "data-2")
	b.WaitReady()
	token := meta.CreateNamespace("acme")
	write := func(p *cluster.Process, args ...any) {
		p.RetryUntil("taking a write", func(ctx context.Context) error { _, err := p.Do(ctx, token, args...); return err })
	}
	write(a, "SET", "common", "1")
	b.RetryUntil("level", func(ctx context.Context) error { _, err := b.Do(ctx, token, "GET", "common"); return err })
	b.Kill()
	mset := []any{"MSET"}
	for i := range lostKeys {
		mset = append(mset, i, "lost")
	}
	write(a, mset...)
	a.Kill()
	b.Start()
	meta.RetryUntil("led by the other node", func(ctx context.Context) error {
		if g, _, err := meta.FirstGroupAndNodes(ctx); err != nil || g.Primary == "data-2" {
			return err
		}
		_, err := meta.Admin().Promote(ctx, 1, adminapi.Promote{Target: "data-2", AcceptLoss: true})
		return errors.Join(err, errors.New("the forced failover was requested just now"))
	})
	write(b, "SET", "newer", "1")
	a.Start()
	a.RetryUntil("listing its lost writes", func(ctx context.Context) error {
		text, err := cluster.HTTPGet(ctx, "http://"+metrics+"/metrics")
		switch {
		case err != nil:
			return err
		case strings.Contains(text, "\natoll_replication_diverged_saves 1\n"):
			t.Fatal("an ordinary rejoin counts as a diverged save")
		case strings.Contains(text, "\natoll_replication_diverged_saves 0\n") && strings.Contains(text, fmt.Sprintf("\natoll_replication_lost_keys %d\n", lostKeys)):
			return nil
		}
		return errors.New("the list is not complete")
	})
}
