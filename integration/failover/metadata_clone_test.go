package failover

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

const cloneRefusal = "stop it before you start a copy of its data directory"

// voterCopy is a cluster of three voters, and a copy of one of them that has not been started.
type voterCopy struct {
	t                       *testing.T
	original, copied, other *cluster.Process
}

func startWithVoterCopy(t *testing.T, kind string) voterCopy {
	t.Helper()
	d := cluster.Declare(t, kind, 3, 0)
	d.StartAll()
	c := voterCopy{t: t, original: d.Metas[2], other: d.Metas[0]}
	c.copied = cluster.NewProcess(t, kind, slices.Clone(c.original.Args)...)
	c.copied.SetFlag("--probe-addr", porttest.Addr(t))
	c.original.Stop()
	cluster.Must(t, os.CopyFS(c.copied.Dir, os.DirFS(c.original.Dir)))
	c.original.Restart()
	makeMetadataLeader(c.other)
	return c
}

// awaitVoterAt waits until the original's id is registered at addr, and checks that p works as that voter.
func (c voterCopy) awaitVoterAt(p *cluster.Process, addr string) {
	c.t.Helper()
	admin := c.other.Admin()
	p.RetryUntil("registered", func(ctx context.Context) error {
		info, err := admin.Cluster(ctx)
		if err == nil && !slices.ContainsFunc(info.Voters, func(v adminapi.Voter) bool { return v.ClusterAddr == addr }) {
			err = fmt.Errorf("the voters are %+v", info.Voters)
		}
		return err
	})
	makeMetadataLeader(p)
	makeMetadataLeader(c.other)
	p.WaitProbe("/readyz", "ok")
}

// requireCloneExits starts the copy, which must exit without having been registered.
func (c voterCopy) requireCloneExits(meanwhile ...func()) {
	c.t.Helper()
	c.copied.Start()
	for _, step := range meanwhile {
		step()
	}
	c.copied.WaitFailure(cloneRefusal)
	if strings.Contains(c.copied.Log(), "joined the cluster") || strings.Contains(c.other.Log(), "addr="+c.copied.ClusterAddr+"\n") {
		c.t.Error("the clone was registered")
	}
	c.awaitVoterAt(c.original, c.original.ClusterAddr)
}

var voterCopyCases = map[string]func(voterCopy){
	"clone-of-follower": func(c voterCopy) {
		c.requireCloneExits()
		if strings.Contains(c.copied.Log(), "atoll runs") {
			c.t.Error("the clone has begun to serve")
		}
	},
	"clone-of-leader": func(c voterCopy) {
		makeMetadataLeader(c.original)
		c.requireCloneExits()
	},
	"clone-cut-off-from-follower": func(c voterCopy) {
		c.copied.LinkTo(c.original).Set(machinetest.Hangs)
		c.requireCloneExits()
	},
	"clone-cut-off-from-leader": func(c voterCopy) {
		makeMetadataLeader(c.original)
		c.copied.LinkTo(c.original).Set(machinetest.Refuses)
		c.requireCloneExits()
	},
	"clone-during-restart": func(c voterCopy) {
		c.original.Kill()
		c.requireCloneExits(func() { time.Sleep(time.Second) }, c.original.Start)
	},
	"moved-and-original-returns": func(c voterCopy) {
		c.original.Signal(syscall.SIGSTOP)
		c.copied.Start()
		c.awaitVoterAt(c.copied, c.copied.ClusterAddr)
		c.original.Signal(syscall.SIGCONT)
		c.original.WaitFailure(cloneRefusal)
		c.awaitVoterAt(c.copied, c.copied.ClusterAddr)
	},
	"moved-and-back": func(c voterCopy) {
		c.original.Kill()
		c.copied.Start()
		c.awaitVoterAt(c.copied, c.copied.ClusterAddr)
		c.copied.Kill()
		c.original.Start()
		c.awaitVoterAt(c.original, c.original.ClusterAddr)
	},
	"renamed": func(c voterCopy) { // The same process answers at the old address.
		c.original.Kill()
		c.original.Args = append(c.original.Args, "--advertise-host", "localhost")
		c.original.Start()
		c.awaitVoterAt(c.original, strings.Replace(c.original.ClusterAddr, "127.0.0.1", "localhost", 1))
	},
}

func TestCopyOfAVoter(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, kind := range []string{"meta", "server"} {
		for name, run := range voterCopyCases {
			t.Run(kind+","+name, func(t *testing.T) {
				cluster.LongOnlyExcept(t, "server,clone-of-follower")
				simulation.Run(t, func(t *testing.T) { run(startWithVoterCopy(t, kind)) })
			})
		}
	}
}

func TestCopyOfARealServer(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	c := startWithVoterCopy(t, "server")
	c.requireCloneExits()
	c.original.Kill()
	c.copied.Start()
	c.awaitVoterAt(c.copied, c.copied.ClusterAddr)
	c.original.Start()
	c.original.WaitFailure(cloneRefusal)
}

func TestCopyOfASingleServer(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		original := cluster.StartServer(t)
		original.AwaitReply("", "SET k v", "OK")
		original.Stop()
		copied := cluster.NewProcess(t, "server")
		cluster.Must(t, os.CopyFS(copied.Dir, os.DirFS(original.Dir)))
		original.Restart()
		copied.Start()
		copied.WaitFailure(cloneRefusal)
		original.Stop()
		copied.Restart()
		copied.AwaitReply("", "GETDEL k", "v")
	})
}
