package failover

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestZones(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "server", 3, 0)
		for i, zone := range []string{"east", "west", ""} {
			d.Metas[i].Args = append(d.Metas[i].Args, "--zone", zone)
		}
		d.StartAll()
		first, third := d.Metas[0], d.Metas[2]
		token := first.CreateReplicated("acme")
		first.AwaitStatusProblem(`zone_risk \(warning\).* have no zone: meta-3`)
		for p, zone := range map[*cluster.Process]string{first: "east", d.Metas[1]: "west", third: ""} {
			p.AwaitReply(token, "SET k v", "OK")
			session := cluster.OpenSession(t, p, token)
			session.SendInline("HELLO 2\r\nINFO server\r\n")
			if _, got, found := strings.Cut(session.Next(), "availability_zone "); got != zone || found != (zone != "") {
				t.Errorf("HELLO has the zone %q, want %q", got, zone)
			}
			if info := session.Next(); !strings.Contains(info, "availability_zone:"+zone+"\r\n") {
				t.Errorf("INFO lacks the zone %q: %s", zone, info)
			}
		}

		third.Stop()
		third.SetFlag("--zone", "west")
		d.StartAll()
		first.AwaitStatusProblem(`zone_risk \(warning\).* zone west would leave the metadata service`)
		first.AwaitStatusProblem(`zone_risk \(warning\) group 1: the loss of zone west would leave fewer than min-insync`)

		third.Wipe() // Replacing a metadata node rewrites the records of the others.
		third.SetFlag("--zone", "north")
		d.StartAll()
		first.AwaitHealthy()
		for _, kind := range []string{"node", "meta"} {
			first.AwaitOutput(`(?s)("id": "meta-(1"[^}]*"east"|2"[^}]*"west"|3"[^}]*"north").*){3}`, kind, "list", "-o", "json")
		}
	})
}
