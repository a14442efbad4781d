package operations

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/simtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestLongAbsence switches a node off for longer than its certificate lasts, while the server stays on and renews its own.
// The node says what it needs, and comes back as the manual describes.
func TestLongAbsence(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		replica := server.StartDataNode()
		id := server.AwaitNodeID(replica)
		token := server.CreateNamespace("shop")
		server.AwaitReply(token, "SET before v", "OK")
		replica.AwaitValue(token, "before", "v")
		replica.JoinToken = server.Invite(adminapi.CreateInvite{NodeID: id, TTLMs: (95 * oneDay).Milliseconds()})
		unusedToken := replica.JoinToken
		replica.CutPower()
		server.AwaitProblems(id)

		for range 2 {
			simtest.Skip(t, certificateRenewal+oneDay)
			server.AwaitReply(token, "SET meanwhile v", "OK")
		}

		replica.JoinToken = " " // No token.
		replica.Start()
		replica.WaitFailure("this node's certificate expired at")
		replica.WaitLog("atoll node invite")
		replica.JoinToken = unusedToken
		replica.Start()
		replica.WaitFailure("has expired")

		replica.JoinToken = server.Invite(adminapi.CreateInvite{NodeID: id})
		replica.Restart()
		replica.AwaitValue(token, "before", "v")
		replica.AwaitValue(token, "meanwhile", "v")
	})
}
