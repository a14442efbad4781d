package regions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// changeOutcome is what an operator knows about a change of the metadata.
type changeOutcome int

const (
	changeNotMade changeOutcome = iota
	changeUnknown
	changeCommitted // By the active region.
	changeConfirmed // By all nodes of the standby too.
)

// scheduleGrant is a namespace with one token, which may get revoked.
type scheduleGrant struct {
	name, tokenID        string
	creation, revocation changeOutcome
}

func (g *scheduleGrant) secret() string { return "the-secret-of-" + g.name }

// changeGrants creates namespaces and revokes the tokens of older ones, until ctx ends or it has made 16 attempts.
func (b *scheduleBed) changeGrants(ctx context.Context, admin *adminapi.Client, standby *cluster.Region) {
	outcome := func(change adminapi.Change, err error) changeOutcome {
		lags := func(p *cluster.Process) bool { return slices.Contains(change.LaggingNodes, p.Computer.Name) }
		switch {
		case err != nil:
			return changeUnknown
		case slices.ContainsFunc(standby.Data(), lags):
			return changeCommitted
		}
		return changeConfirmed
	}
	isRevocable := func(g *scheduleGrant) bool { return g.creation >= changeCommitted && g.revocation == changeNotMade }
	for i := 0; i < 16 && retry.Sleep(ctx, 300*time.Millisecond); i++ {
		wait := adminapi.WaitApplied(time.Second)
		if oldest := slices.IndexFunc(b.grants, isRevocable); i%3 == 2 && oldest >= 0 {
			g := b.grants[oldest]
			g.revocation = outcome(admin.RevokeToken(ctx, g.name, g.tokenID, wait))
			cluster.Logf("revoked %+v", *g)
			continue
		}
		g := &scheduleGrant{name: fmt.Sprint("grant-", len(b.grants))}
		b.grants = append(b.grants, g)
		created, err := admin.CreateNamespace(ctx, adminapi.CreateNamespace{Name: g.name, Token: &adminapi.CreateToken{Secret: g.secret()}}, wait)
		g.creation = outcome(created.Change, err)
		if err == nil {
			g.tokenID = created.Token.ID
		}
		cluster.Logf("created %+v", *g)
	}
}

// checkGrants tries each token on one of a region's nodes. Changes must hold if their outcome is at least the given one.
func (b *scheduleBed) checkGrants(region *cluster.Region, atLeast changeOutcome) error {
	nodes := region.Data()
	for _, g := range b.grants {
		node := nodes[b.random.IntN(len(nodes))]
		_, err := node.Do(context.Background(), g.secret(), "GET", "key")
		if g.revocation >= atLeast && err == nil {
			b.t.Fatalf("%s accepts the revoked token of %+v", node.Computer.Name, *g)
		}
		if g.revocation != changeNotMade || g.creation < atLeast {
			continue
		}
		if !strings.HasSuffix(fmt.Sprint(err), "nil") {
			return fmt.Errorf("%s doesn't serve %+v: %w", node.Computer.Name, *g, err)
		}
	}
	return nil
}

// forgetUnconfirmedGrants records what a promotion may have lost for good. Revocations return with the old region.
func (b *scheduleBed) forgetUnconfirmedGrants() {
	for _, g := range b.grants {
		if g.creation == changeCommitted {
			g.creation = changeUnknown
		}
	}
}
