package failover

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestBootstrap starts the nodes one by one in random order, and then wipes each of them in turn.
func TestBootstrap(t *testing.T) {
	t.Parallel()
	t.Run("nodes", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) { checkBootstrap(t, cluster.Declare(t, "meta", 3, 3)) })
	})
	t.Run("servers", func(t *testing.T) {
		sizetest.LongOnly(t)
		simulation.RunBoth(t, func(t *testing.T) {
			if !cluster.Simulated() {
				cluster.TolerateStalls(t)
			}
			checkBootstrap(t, cluster.Declare(t, "server", 3, 0))
		})
	})
}

func checkBootstrap(t *testing.T, d *cluster.Declared) {
	order := d.All()
	rand.New(rand.NewPCG(seedtest.Seed(t), 0)).Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	for _, p := range order {
		p.Start()
		p.WaitProbe("/healthz", "ok")
	}
	d.StartAll()
	id := cluster.AwaitOneCluster(d.Metas)
	if got := d.Metas[2].AdminToken(); got != cluster.DeclaredAdminToken {
		t.Errorf("the admin token is %q", got)
	}
	data := slices.DeleteFunc(d.All(), func(p *cluster.Process) bool { return p.Kind == "meta" })
	token := d.Metas[0].CreateReplicated("acme")
	data[0].AwaitReply(token, "SET k v", "OK")

	for _, p := range sizetest.Pick(t, slices.Compact([]*cluster.Process{d.Metas[0], data[0]}), d.All()) {
		p.WaitProbe("/safe-to-stop", "ok")
		p.Wipe()
		d.StartAll()
		if now := cluster.AwaitOneCluster(d.Metas); now != id {
			t.Fatalf("the cluster's id has changed from %s to %s", id, now)
		}
		for _, p := range data {
			p.AwaitReply(token, "GET k", "v")
		}
	}
}

// TestBootstrapNeverFoundsTwice wipes the founder while the other metadata nodes are down, and then a second node.
func TestBootstrapNeverFoundsTwice(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 3, 0)
		d.StartAll()
		id, first := cluster.AwaitOneCluster(d.Metas), d.Metas[0]
		for _, p := range d.Metas {
			p.Kill()
		}
		first.Wipe()
		first.Start()
		first.WaitProbe("/readyz", "a new one is created only when all nodes in --join answer")
		d.StartAll()
		if now := cluster.AwaitOneCluster(d.Metas); now != id {
			t.Fatalf("the cluster's id has changed from %s to %s", id, now)
		}

		// Two empty nodes are a majority, but the third still has the cluster.
		d.Metas[2].Kill()
		for _, p := range d.Metas[:2] {
			p.Wipe()
		}
		for _, p := range d.Metas[:2] {
			p.Start()
			p.WaitLog("can't join or found the cluster yet")
		}
		d.Metas[2].Start()
		for _, p := range d.Metas[:2] {
			p.WaitProbe("/readyz", "the cluster exists, but didn't issue a join token")
		}
	})
}

// TestBootstrapGroupsAndRemovedNodes checks what else the secret admits: the first node of the next group, a node that
// was removed, and a node with an invitation instead of the secret.
func TestBootstrapGroupsAndRemovedNodes(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 1, 1)
		d.StartAll()
		meta, replica := d.Metas[0], d.AddDataNode()
		third := d.AddDataNode("--group", "3")
		third.Start()
		third.WaitProbe("/readyz", "group 3 doesn't exist")
		d.AddDataNode("--group", "2")
		d.StartAll()
		if groups, err := meta.Admin().Groups(t.Context()); err != nil || len(groups.Groups) != 3 || groups.Groups[2].Primary != "data-3" {
			t.Fatalf("groups: %+v, %v", groups, err)
		}

		replica.Stop()
		meta.AwaitOutput("", "node", "remove", "data-2")
		d.StartAll()
		meta.StartDataNode().WaitReady()

		// A node that is set to another group than its own waits, and creates none.
		replica.Wipe()
		replica.Args = append(replica.Args, "--group", "4")
		replica.Start()
		replica.WaitProbe("/readyz", "the node is in group 1, not 4")
		replica.Kill()
		replica.SetFlag("--group", "2")
		replica.Start()
		replica.WaitProbe("/readyz", "is in group 1, and can't join group 2")

		// If the only node of the peer list lost its disk, it would found a cluster beside that of the added ones.
		added := cluster.NewProcess(t, "meta", "--join", meta.ClusterAddr)
		added.Start()
		added.WaitLog("which allows at most 1 metadata nodes")
		meta.Stop()
		meta.SetFlag("--bootstrap-expect", "0")
		meta.SetFlag("--admin-token-file", filepath.Join(t.TempDir(), "deleted"))
		meta.Start()
		added.WaitReady()
	})
}

// filesOf returns the content of every file in a data directory but its lock.
func filesOf(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	for _, name := range cluster.FilesBelow(t, dir) {
		if filepath.Base(name) != "LOCK" {
			files[name] = cluster.ReadText(name)
		}
	}
	return files
}

// TestBootstrapRefusesForeignDirectory starts nodes of one cluster with the peer list of another that has the same
// secret.
func TestBootstrapRefusesForeignDirectory(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d, other := cluster.Declare(t, "meta", 1, 0), cluster.Declare(t, "meta", 1, 1)
		other.StartAll()
		other.Data[0].AwaitReply(other.Metas[0].CreateReplicated("acme"), "SET k v", "OK")
		d.StartAll()
		for _, p := range slices.Backward(other.All()) {
			p.Stop()
			before := filesOf(t, p.Dir)
			p.SetFlag("--join", d.Metas[0].ClusterAddr)
			p.Start()
			p.WaitFailure("--data-dir: the directory belongs to cluster")
			if len(before) == 0 || !maps.Equal(filesOf(t, p.Dir), before) {
				t.Errorf("the %s node's directory has changed", p.Kind)
			}
		}

		// A node that starts before its peers finds out later.
		data := other.Data[0]
		d.Metas[0].Stop()
		data.Start()
		data.WaitLog("atoll runs")
		d.StartAll()
		data.WaitFailure("--data-dir: the directory belongs to cluster")

		data.Args = append(data.Args, "--discard-data")
		data.Start()
		data.WaitProbe("/readyz/primary", "ok")
		d.Metas[0].AwaitNodeID(data)
	})
}

// TestBootstrapRefusesDifferingSettings starts one of three nodes with a setting that differs. That node must exit, and
// the others must form the cluster once it is corrected.
func TestBootstrapRefusesDifferingSettings(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 3, 0)
		odd := d.Metas[0]
		for _, p := range d.Metas[1:] {
			p.Start()
		}
		right := slices.Clone(odd.Args)
		odd.SetFlag("--cluster-secret", strings.Repeat("x", 32))
		odd.Start()
		odd.WaitFailure("the other node has a different cluster-secret")

		odd.Args = slices.Clone(right)
		odd.SetFlag("--bootstrap-expect", "1")
		odd.SetFlag("--join", d.Metas[1].ClusterAddr)
		odd.Start()
		odd.WaitFailure("its bootstrap-expect is 3, and this node's is 1")

		odd.Args = right
		d.StartAll()
		cluster.AwaitOneCluster(d.Metas)
		data := d.AddDataNode()
		data.SetFlag("--cluster-secret", strings.Repeat("x", 32))
		data.Start()
		data.WaitFailure("the other node has a different cluster-secret")
	})
}

// TestBootstrapRefusesBadSettings checks the settings that a node refuses before it creates its directory.
func TestBootstrapRefusesBadSettings(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		short := filepath.Join(t.TempDir(), "short")
		cluster.Must(t, os.WriteFile(short, []byte("secret\n"), 0o600))
		for _, c := range []struct{ flag, value, want string }{
			{"--bootstrap-expect", "2", "--bootstrap-expect (ATOLL_BOOTSTRAP_EXPECT): 2 is even"},
			{"--bootstrap-expect", "5", "it is 5, but --join has 3 addresses"},
			{"--cluster-secret", "short", "--cluster-secret (ATOLL_CLUSTER_SECRET): the secret has 5 bytes: expected 32 to 512"},
			{"--join", "127.0.0.1:1,127.0.0.1:1,127.0.0.1:2", "--join (ATOLL_JOIN): the same address is listed twice"},
			{"--node-id", "", "it needs --node-id"},
			{"--admin-token-file", short, "--admin-token-file (ATOLL_ADMIN_TOKEN_FILE): the token has 6 bytes: expected 16 to 512"},
			{"--admin-token-file", os.DevNull, "is empty"},
		} {
			p := cluster.Declare(t, "meta", 3, 0).Metas[0]
			p.SetFlag(c.flag, c.value)
			p.Start()
			p.WaitFailure(c.want)
			if _, err := os.Stat(p.Dir); err == nil {
				t.Errorf("%s %s: the data directory was created", c.flag, c.value)
			}
		}
	})
}

// TestSecretFilesAsEditorsSaveThem gives each node the same secret in another encoding.
func TestSecretFilesAsEditorsSaveThem(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 1, 3)
		utf16 := "\xff\xfe" + strings.Join(strings.Split(cluster.DeclaredSecret+"\r\n", ""), "\x00") + "\x00"
		for i, text := range []string{cluster.DeclaredSecret + "\n", "\ufeff" + cluster.DeclaredSecret + " \r\n\r\n", utf16} {
			file := filepath.Join(t.TempDir(), "secret")
			cluster.Must(t, os.WriteFile(file, []byte(text), 0o400))
			d.Data[i].SetFlag("--cluster-secret", "")
			d.Data[i].Args = append(d.Data[i].Args, "--cluster-secret-file", file)
		}
		d.StartAll()
	})
}

// TestAdminTokenOutlastsTheMetadataDirectory checks that the first admin token doesn't overwrite a member's later one.
func TestAdminTokenOutlastsTheMetadataDirectory(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 1, 1)
		d.StartAll()
		p, later := d.Metas[0], "a-token-of-token-recover"
		p.Stop()
		cluster.Must(t, os.RemoveAll(filepath.Join(p.Dir, "meta")))
		cluster.Must(t, os.WriteFile(filepath.Join(p.Dir, "admin-token"), []byte(later), 0o600))
		p.Start()
		p.WaitProbe("/readyz", "this node belongs to a cluster that no other node in --join knows")
		if got := p.AdminToken(); got != later {
			t.Errorf("the admin token is %q", got)
		}
	})
}
