package operations

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
)

// The dry run of `node drain`, that of the console, and the drain itself give the same warnings.
func TestNodeDrainWarnings(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	const majority, writes = "the metadata service has no majority", "replicated and durable writes are refused"
	servers := func(metas, data int) cluster.Shape {
		return cluster.Shape{Servers: true, Metas: metas, Groups: []int{data}}
	}
	for name, tt := range map[string]struct {
		shape   cluster.Shape
		down    int // The number of the last metadata nodes that are killed first.
		drained string
		want    []string
	}{
		"the-only-voter":          {servers(1, 3), 0, "meta-1", []string{majority}},
		"beside-the-only-voter":   {servers(1, 3), 0, "data-1", nil},
		"three-servers":           {servers(3, 3), 0, "meta-1", nil},
		"two-servers-left":        {servers(3, 3), 1, "meta-1", []string{majority, writes}},
		"two-servers-of-four":     {servers(3, 4), 1, "meta-2", []string{majority}},
		"a-group-of-two":          {cluster.Shape{Groups: []int{2}}, 0, "data-2", []string{writes}},
		"two-metadata-nodes-left": {cluster.Shape{Metas: 3, Groups: []int{1}}, 1, "meta-1", []string{majority}},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "the-only-voter")
			simulation.Run(t, func(t *testing.T) {
				c := cluster.Start(t, tt.shape)
				meta := c.Metas[0]
				for _, p := range c.Metas[len(c.Metas)-tt.down:] {
					p.Kill()
					time.Sleep(20 * time.Second)
				}
				before := meta.MustCLI("audit", "list")
				steps, warned, err := meta.CLI("node", "drain", tt.drained, "--dry-run")
				cluster.Must(t, err)
				if after := meta.MustCLI("audit", "list"); after != before {
					t.Errorf("the dry run has made changes:\n%s", after)
				}
				warnings := warningsIn(warned)
				if len(warnings) != len(tt.want) {
					t.Errorf("the dry run says %s, want %q", warned, tt.want)
				}
				for _, want := range tt.want {
					if !strings.Contains(warned, want) {
						t.Errorf("the dry run says %s, want %q", warned, want)
					}
				}

				if tt.shape.Servers || strings.HasPrefix(tt.drained, "data") { // The console drains only data nodes.
					console := webtest.NewClientOn(t, cluster.Machine(), "http://"+meta.HTTPAddr)
					console.Get("/sign-in").Submit("token", meta.AdminToken())
					console.Get("/data-nodes/"+tt.drained+"/drain").Want(http.StatusOK, append(strings.Split(steps, "\n"), warnings...)...)
				}

				_, warned, err = meta.CLI("node", "drain", tt.drained)
				cluster.Must(t, err)
				if got := warningsIn(warned); strings.Join(got, "\n") != strings.Join(warnings, "\n") {
					t.Errorf("the drain warns %q, and its dry run %q", got, warnings)
				}
			})
		})
	}
}

func warningsIn(stderr string) (warnings []string) {
	for line := range strings.Lines(stderr) {
		if warning, ok := strings.CutPrefix(line, "atoll: warning: "); ok {
			warnings = append(warnings, strings.TrimSpace(warning))
		}
	}
	return warnings
}
