package regions

import (
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
)

func TestLostRestoreOfALostNamespace(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		b := startFailbackBed(t, cluster.Shape{Groups: []int{1}, Servers: true})
		b.Cut()
		b.run(b.east, "ns create late --wait 0s")
		b.run(b.east, "token create late --secret "+leakedSecret+"-late --wait 0s")
		b.set(b.East, leakedSecret+"-late", "eastern")
		b.promote()
		b.Heal()
		b.awaitReturn()

		output := b.restoreLost(b.west, b.east, 5)
		advice := regexp.MustCompile(`promotion.*run atoll (lost restore \S+ --namespace id:\d+ --into) NAME`).FindStringSubmatch(output)
		if advice == nil || strings.Contains(output, "deleted") {
			t.Fatalf("lost restore says:\n%s", output)
		}
		b.west.RequireExit(advice[1]+" shop", 0, "1 lost writes were copied")
		b.west.AwaitReply(b.shop, "GET eastern", "eastern")
	})
}
