package failover

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// startAnother starts one more metadata node, whose join lists all the others and itself.
func startAnother(d *cluster.Declared, expect string) *cluster.Process {
	last := d.Metas[len(d.Metas)-1]
	p := cluster.NewProcess(d.T, last.Kind, "--node-id", fmt.Sprint("meta-", len(d.Metas)+1), "--cluster-secret", cluster.DeclaredSecret, "--bootstrap-expect", expect)
	p.Args = append(p.Args, "--join", p.ClusterAddr+","+cluster.FlagValue(last.Args, "--join"))
	p.TokenDir = last.TokenDir
	d.Metas = append(d.Metas, p)
	p.Start()
	return p
}

// TestBootstrapGrowsWithoutRestarts grows three servers to seven, and then wipes the first three.
func TestBootstrapGrowsWithoutRestarts(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "atoll.yaml")
		cluster.Must(t, os.WriteFile(file, []byte("bootstrap-expect: 3\n"), 0o600))
		d := cluster.Declare(t, "server", 3, 0)
		founders := d.All()
		for _, p := range founders {
			p.Args[slices.Index(p.Args, "--bootstrap-expect")] = "--config"
			p.SetFlag("--config", file)
		}
		d.StartAll()
		startAnother(d, "3").WaitReady()
		startAnother(d, "5").WaitReady()
		cluster.AwaitOneCluster(d.Metas)

		// The sixth node asks the fifth first, whose own settings would admit it.
		founders[0].AwaitOutput("meta-5", "meta", "transfer", "meta-5")
		sixth := startAnother(d, "0")
		sixth.WaitLog("which allows at most 5 metadata nodes")
		cluster.Must(t, os.WriteFile(file, []byte("bootstrap-expect: ["), 0o600))
		founders[0].WaitLog("the changed configuration is ignored")
		cluster.AwaitOneCluster(d.Metas[:5])

		cluster.Must(t, os.WriteFile(file, []byte("log-level: info\n"), 0o600))
		sixth.WaitReady()
		startAnother(d, "0").WaitReady()
		cluster.AwaitOneCluster(d.Metas)

		for _, p := range founders {
			p.Wipe()
		}
		for _, p := range founders {
			p.Start()
		}
		for _, p := range founders {
			p.WaitProbe("/readyz", "none will be created")
		}
	})
}
