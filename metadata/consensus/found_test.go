package consensus

import "testing"

// TestFoundSurvivesACrash stops a founder after each of its steps on disk. The next start must complete the same cluster.
func TestFoundSurvivesACrash(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for name, step := range map[string]func(*Node) error{
			"identity": func(n *Node) error {
				return n.updateIdentity(func(id *identity) { id.ClusterID, id.Joined = newID(), false })
			},
			"Raft's configuration": (*Node).Bootstrap,
		} {
			dir := t.TempDir()
			config := func() Config {
				c := testConfig(t, dir)
				c.Join = []string{c.ClusterAddr}
				return c
			}
			n, err := Open(config())
			if err != nil {
				t.Fatal(err)
			}
			if err := step(n); err != nil {
				t.Fatal(err)
			}
			id := n.ClusterID()
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
			r := run(t, config())
			r.ready()
			if got := r.State().Cluster().GetClusterId(); got != id {
				t.Errorf("after the %s: the cluster is %s, want %s", name, got, id)
			}
			if r.Bootstrap() == nil {
				t.Errorf("after the %s: the node founds another cluster", name)
			}
		}
	})
}
