package operations

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// lifeCredential is a secret that must work until its expiry, and never after it.
type lifeCredential struct {
	name   string
	expiry time.Time
	nodes  []*cluster.Process          // Those that accept it.
	works  func(*cluster.Process) bool // It fails the test if the answer is neither an acceptance nor a refusal of the secret.
}

// lifeCredentials holds the credentials that the operator made at the start.
type lifeCredentials struct {
	t       *testing.T
	regions *cluster.Regions
	list    []lifeCredential
	turn    int // The number of calls of check.
}

func newLifeCredentials(t *testing.T, regions *cluster.Regions, began time.Time) *lifeCredentials {
	c := &lifeCredentials{t: t, regions: regions}
	admin := regions.Metas[0].Admin()
	create := func(namespace string, in adminapi.CreateToken) adminapi.CreatedToken {
		out, err := admin.CreateToken(t.Context(), namespace, in, applied())
		cluster.Must(t, err)
		return out.Token
	}
	// An expiry comes an hour after a step, when no backup is due. 2^31 and 2^32 milliseconds are just under 25 and 50 days.
	after := func(days time.Duration) time.Time { return began.Add(days*oneDay + time.Hour).Truncate(time.Second) }
	for _, days := range []time.Duration{1, 30, 50, 360} {
		expiry := after(days)
		token := create(lifeNamespace, adminapi.CreateToken{ExpiresAt: &expiry})
		c.addTenantToken(fmt.Sprintf("the tenant's token for %d days", int(days)), token.Secret, expiry)
	}

	expiry := after(180)
	secret := create("__namespace", adminapi.CreateToken{Role: "admin", ExpiresAt: &expiry}).Secret
	works := func(p *cluster.Process) bool { return c.adminAccepts(p, secret) }
	c.list = append(c.list, lifeCredential{"the admin token for 180 days", expiry, regions.Metas, works})

	old := create(lifeNamespace, adminapi.CreateToken{})
	overlap := 80*oneDay + time.Hour
	rotated, err := admin.RotateToken(t.Context(), lifeNamespace, old.ID, adminapi.RotateToken{OverlapMs: overlap.Milliseconds()}, applied())
	cluster.Must(t, err)
	c.addTenantToken("the rotated token", old.Secret, rotated.Token.CreatedAt.Add(overlap))
	c.addTenantToken("the rotated token's successor", rotated.Token.Secret, began.AddDate(100, 0, 0))
	return c
}

// addTenantToken adds a token, which each data node of both regions must judge alike.
func (c *lifeCredentials) addTenantToken(name, secret string, expiry time.Time) {
	nodes := slices.Concat(c.regions.East.Data(), c.regions.West.Data())
	works := func(p *cluster.Process) bool {
		reply := p.Reply(secret, "PING")
		if reply != "PONG" && !strings.HasPrefix(reply, "WRONGPASS") {
			c.t.Fatalf("%s gets the answer %s", name, reply)
		}
		return reply == "PONG"
	}
	c.list = append(c.list, lifeCredential{name, expiry, nodes, works})
}

func (c *lifeCredentials) adminAccepts(p *cluster.Process, secret string) bool {
	client, err := cluster.NewAdminClient(p.HTTPAddr, secret)
	cluster.Must(c.t, err)
	defer client.Close()
	_, err = client.Nodes(c.t.Context())
	if problem, ok := errors.AsType[*adminapi.Problem](err); ok && problem.Status == http.StatusUnauthorized {
		return false
	}
	cluster.Must(c.t, err)
	return true
}

// expiriesBefore returns the expiries between now and end, in their order.
func (c *lifeCredentials) expiriesBefore(end time.Time) (expiries []time.Time) {
	for _, credential := range c.list {
		if credential.expiry.After(time.Now()) && credential.expiry.Before(end) {
			expiries = append(expiries, credential.expiry)
		}
	}
	slices.SortFunc(expiries, time.Time.Compare)
	return expiries
}

// check tries each credential on one node, and on the next node in the next call. A node delays its refusals after many.
func (c *lifeCredentials) check() {
	c.turn++
	for _, credential := range c.list {
		c.checkOn(credential.nodes[c.turn%len(credential.nodes)], credential)
	}
}

// checkExpiring tries the credentials with the given expiry on every node.
func (c *lifeCredentials) checkExpiring(expiry time.Time) {
	for _, credential := range c.list {
		if !credential.expiry.Equal(expiry) {
			continue
		}
		for _, p := range credential.nodes {
			c.checkOn(p, credential)
		}
	}
}

func (c *lifeCredentials) checkOn(p *cluster.Process, credential lifeCredential) {
	left := time.Until(credential.expiry)
	works := credential.works(p)
	if works && left <= 0 {
		c.t.Errorf("%s still works on %s %v after its expiry", credential.name, p.Computer.Name, -left)
	}
	if !works && left > 0 {
		c.t.Errorf("%s is refused on %s %v before its expiry", credential.name, p.Computer.Name, left)
	}
}
