package failover

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A metadata node that has lost its disk rejoins at its old address with an invitation for its id. Without one it
// exits.
func TestLostMetadataDisk(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		lost := server.JoinVoters(3)[2]
		// First the whole disk, then only the metadata directory.
		for _, dir := range []string{lost.Dir, filepath.Join(lost.Dir, "meta")} {
			lost.Kill()
			cluster.Must(t, os.RemoveAll(dir))
			lost.JoinToken = ""
			if dir != lost.Dir {
				lost.Start()
				lost.WaitFailure("atoll node invite --for")
				lost.JoinToken = server.Invite(adminapi.CreateInvite{Role: "meta", NodeID: "m2"})
			}
			lost.Restart()
			lost.RetryUntil("a voter", func(ctx context.Context) error {
				c, err := server.Admin().Cluster(ctx)
				if err == nil && (len(c.Voters) != 3 || !slices.ContainsFunc(c.Voters, func(v adminapi.Voter) bool {
					return v.ID == "m2" && v.ClusterAddr == lost.ClusterAddr && v.Live != nil && *v.Live
				})) {
					err = fmt.Errorf("the voters are %+v", c.Voters)
				}
				return err
			})
		}
	})
}

// A removed metadata node rejoins with an empty metadata directory. It still has its certificate, so it doesn't matter
// that its configured join token is no longer valid.
func TestRemovedMetadataNodeJoinsByItsCertificate(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		removed := server.JoinVoters(3)[2]
		removed.Kill()
		server.AwaitOutput("", "meta", "remove", "m2")
		invites, err := server.Admin().Invites(t.Context())
		cluster.Must(t, err)
		for _, i := range invites { // as if they had expired
			if _, err := server.Admin().DeleteInvite(t.Context(), i.ID); err != nil {
				t.Fatal(err)
			}
		}
		cluster.Must(t, os.RemoveAll(filepath.Join(removed.Dir, "meta")))
		removed.Restart()
	})
}

// A metadata node can't reuse its invitation to rejoin with an empty directory, because its disk may only be unmounted.
func TestInvitationIsSingleUse(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		third := cluster.StartServer(t).JoinVoters(3)[2]
		third.Kill()
		cluster.Must(t, os.Rename(filepath.Join(third.Dir, "meta"), filepath.Join(third.Dir, "elsewhere")))
		third.Start()
		third.WaitFailure("atoll node invite --for")
	})
}
