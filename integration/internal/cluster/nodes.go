package cluster

import (
	"context"
	"fmt"
	"testing"
)

// StartPair starts a server, a replica with the given flags, and a namespace.
func StartPair(t *testing.T, args ...string) (primary, replica *Process, token string) {
	t.Helper()
	primary = StartServer(t)
	if !Simulated() {
		primary.UseLongLease()
	}
	replica = primary.StartDataNode(args...)
	replica.WaitReady()
	return primary, replica, primary.CreateNamespace("acme")
}

// JoinVoters invites the metadata nodes m1, m2 and so on, until count nodes vote. It returns them all, beginning with first.
func (first *Process) JoinVoters(count int) []*Process {
	first.T.Helper()
	voters := []*Process{first}
	for i := 1; i < count; i++ {
		p := NewProcess(first.T, "meta", "--join", first.ClusterAddr, "--node-id", fmt.Sprint("m", i))
		p.TokenDir = first.Dir
		p.Restart()
		voters = append(voters, p)
	}
	AwaitOneCluster(voters)
	return voters
}

// AwaitOneCluster waits until every metadata node lists all voters, and returns the cluster's id, on which they must agree.
func AwaitOneCluster(metas []*Process) (id string) {
	for _, p := range metas {
		p.T.Helper()
		p.RetryUntil("listing all voters", func(ctx context.Context) error {
			c, err := p.Admin().Cluster(ctx)
			if err != nil || len(c.Voters) != len(metas) {
				return fmt.Errorf("voters %v: %w", c.Voters, err)
			}
			if id != "" && c.ClusterID != id {
				p.T.Fatalf("there are two clusters: %s and %s", id, c.ClusterID)
			}
			id = c.ClusterID
			return nil
		})
	}
	return id
}

// StartFromMetadataBackup creates a node's data directory from a metadata backup, and starts the node.
func StartFromMetadataBackup(t *testing.T, kind, backup string, floor uint64) *Process {
	t.Helper()
	p := NewProcess(t, kind)
	p.CommandSucceeds("meta", "restore", backup, "--data-dir", p.Dir, "--cluster-addr", p.ClusterAddr, "--http-addr", p.HTTPAddr, "--floor", fmt.Sprint(floor))
	p.Restart()
	return p
}
