package metadata

import (
	"strings"
	"testing"
)

func TestDataNodesWaitForTheExpectedVoters(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first := newProcessWith(t, "m1", func(c *Config) { c.Expect = 3 })
		first.ready()
		d := newDataNode(t, "n1")
		_, refusal := first.metadata().Join(t.Context(), d.join)
		for what, err := range map[string]error{"a join": refusal, "Ready": first.node.Ready()} {
			if err == nil || !strings.Contains(err.Error(), "has 1 metadata nodes, and is waiting until it has the 3 that bootstrap-expect specifies") {
				t.Errorf("%s: %v", what, err)
			}
		}
		newProcess(t, "m2", first.addr)
		newProcess(t, "m3", first.addr)
		first.until("the join", func() bool {
			_, err := first.metadata().Join(t.Context(), d.join)
			return err == nil
		})
	})
}
