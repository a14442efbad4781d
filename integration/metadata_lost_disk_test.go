package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A metadata node that has lost its disk rejoins at its old address with an invitation for its id. Without one it
// exits.
func TestLostMetadataDisk(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t)
	second := cluster.NewProcess(t, "meta", "--join", server.ClusterAddr, "--node-id", "second")
	lost := cluster.NewProcess(t, "meta", "--join", server.ClusterAddr, "--node-id", "lost")
	for _, p := range []*cluster.Process{second, lost} {
		p.Start()
		p.WaitReady()
	}
	// First the whole disk, then only the metadata directory.
	for _, dir := range []string{lost.Dir, filepath.Join(lost.Dir, "meta")} {
		lost.Kill()
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		lost.JoinToken = ""
		if dir != lost.Dir {
			lost.Start()
			lost.WaitFailure("atoll node invite --for")
			lost.JoinToken = server.Invite(adminapi.CreateInvite{Role: "meta", NodeID: "lost"})
		}
		lost.Start()
		lost.RetryUntil("a voter", func(ctx context.Context) error {
			if err := cluster.GetReady(ctx, lost.HTTPAddr); err != nil {
				return err
			}
			c, err := server.Admin().Cluster(ctx)
			if err == nil && (len(c.Voters) != 3 || !slices.ContainsFunc(c.Voters, func(v adminapi.Voter) bool {
				return v.ID == "lost" && v.ClusterAddr == lost.ClusterAddr && v.Live != nil && *v.Live
			})) {
				err = fmt.Errorf("the voters are %+v", c.Voters)
			}
			return err
		})
	}
}

// removeVoter removes a stopped metadata node from the cluster. If an election interrupts a request, the removal may succeed in spite of
// the error.
func removeVoter(p *cluster.Process, id string) {
	p.T.Helper()
	admin, asked := p.Admin(), false
	p.RetryUntil("without "+id, func(ctx context.Context) error {
		_, err := admin.RemoveMetadataNode(ctx, id)
		if problem, ok := errors.AsType[*adminapi.Problem](err); ok && problem.Code() == adminapi.CodeNotFound {
			if !asked {
				p.T.Fatal(err)
			}
			return nil
		}
		asked = true
		return err
	})
}

// A removed metadata node rejoins with an empty metadata directory. It still has its certificate, so it doesn't matter
// that its configured join token is no longer valid.
func TestRemovedMetadataNodeJoinsByItsCertificate(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t)
	second := cluster.NewProcess(t, "meta", "--join", server.ClusterAddr, "--node-id", "second")
	removed := cluster.NewProcess(t, "meta", "--join", server.ClusterAddr, "--node-id", "removed")
	for _, p := range []*cluster.Process{second, removed} {
		p.Start()
		p.WaitReady()
	}
	removed.Kill()
	removeVoter(server, "removed")
	invites, err := server.Admin().Invites(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range invites { // as if they had expired
		if _, err := server.Admin().DeleteInvite(t.Context(), i.ID); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.RemoveAll(filepath.Join(removed.Dir, "meta")); err != nil {
		t.Fatal(err)
	}
	removed.Start()
	removed.WaitReady()
}

// A metadata node can't reuse its invitation to rejoin with an empty directory, because its disk may only be unmounted.
func TestInvitationIsSingleUse(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t)
	second := cluster.NewProcess(t, "meta", "--join", server.ClusterAddr, "--node-id", "second")
	third := cluster.NewProcess(t, "meta", "--join", server.ClusterAddr, "--node-id", "third")
	third.JoinToken = server.Invite(adminapi.CreateInvite{Role: "meta", NodeID: "third"})
	for _, p := range []*cluster.Process{second, third} {
		p.Start()
		p.WaitReady()
	}
	third.Kill()
	if err := os.Rename(filepath.Join(third.Dir, "meta"), filepath.Join(third.Dir, "elsewhere")); err != nil {
		t.Fatal(err)
	}
	third.Start()
	third.WaitFailure("atoll node invite --for")
}
