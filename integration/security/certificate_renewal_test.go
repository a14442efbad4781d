package security

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/simtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/mtls"
)

// skipDays moves the clock, and gives the nodes time to renew the certificates that are due.
func skipDays(t *testing.T, days int) {
	simtest.Skip(t, time.Duration(days)*24*time.Hour)
	time.Sleep(30 * time.Second)
}

// Sessions that span two nodes outlast the certificates with which the nodes have connected. A certificate is valid for 90 days, and is
// renewed after 60.
func TestSessionsOutlastCertificates(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, c := range map[string]struct {
		primaryAgeDays int             // When the replica joins.
		replacements   []time.Duration // The pause after each replacement of the authority.
		skippedDays    []int
	}{
		"the authority is replaced twice":         {primaryAgeDays: 1, replacements: []time.Duration{2 * mtls.CutWait, 2 * mtls.CutWait}},
		"the authority is replaced twice at once": {primaryAgeDays: 1, replacements: []time.Duration{0, 2 * mtls.CutWait}},
		"both certificates expire twice":          {primaryAgeDays: 1, skippedDays: []int{61, 31, 31, 31}},
		"only the primary's certificate expires":  {primaryAgeDays: 40, skippedDays: []int{21, 31}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, func(t *testing.T) {
				slow := []string{"--timeout-scale", "10"} // Heartbeats are then further apart than CutWait.
				g := cluster.StartBalancedGroup(t, 1, slow...)
				skipDays(t, c.primaryAgeDays)
				replica := g.JoinWithBalancerAddr(slow...)
				primary := g.Nodes[g.AwaitInSync()]
				token := g.Meta.CreateNamespace("acme")

				handedOff := cluster.OpenSession(t, &cluster.Process{RESPAddr: replica.BalancerAddr}, token)
				handedOff.Expect("INFO namespace", "connection_proxies:1", "SUBSCRIBE news", "subscribe")
				forwarded := cluster.OpenSession(t, replica, token)
				forwarded.Expect("WATCH k", "OK")

				for _, pause := range c.replacements {
					replaceAuthority(g.Meta)
					time.Sleep(pause)
				}
				for _, days := range c.skippedDays {
					skipDays(t, days)
				}

				cluster.OpenSession(t, primary, token).Expect("PUBLISH news hello", "1")
				if got := handedOff.ReadWithin(); got != "message news hello" {
					t.Errorf("the handed-off subscriber got %q", got)
				}
				forwarded.Expect("MULTI", "OK", "INCRBY k 7", "QUEUED", "EXEC", "7")
			})
		})
	}
}
