package failover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// metadataDiskFaults are the faults of a disk that don't end a metadata node.
var metadataDiskFaults = []struct {
	name   string
	part   func(*machinetest.Disk) *machinetest.Part
	manner machinetest.Manner
}{
	{"writes-hang", func(d *machinetest.Disk) *machinetest.Part { return &d.Writes }, machinetest.Hangs},
	{"fsyncs-hang", func(d *machinetest.Disk) *machinetest.Part { return &d.Syncs }, machinetest.Hangs},
	{"reads-hang", func(d *machinetest.Disk) *machinetest.Part { return &d.Reads }, machinetest.Hangs},
	{"reads-fail", func(d *machinetest.Disk) *machinetest.Part { return &d.Reads }, machinetest.Fails},
}

func voterID(p *cluster.Process) string { return cluster.FlagValue(p.Args, "--node-id") }

// makeMetadataLeader transfers the leadership to a node, which must catch up for that.
func makeMetadataLeader(p *cluster.Process) {
	p.T.Helper()
	admin := p.Admin()
	p.RetryUntil("the metadata leader", func(ctx context.Context) error {
		c, err := admin.Cluster(ctx)
		if err != nil || c.LeaderID == voterID(p) {
			return err
		}
		if _, err := admin.TransferLeadership(ctx, adminapi.Transfer{Target: voterID(p)}); err != nil {
			return err
		}
		return fmt.Errorf("the leader was %s", c.LeaderID)
	})
}

// beginChange asks for a change of the metadata, and gives up after a second.
func beginChange(p *cluster.Process, name string) {
	ctx, cancel := context.WithTimeout(p.T.Context(), time.Second)
	defer cancel()
	_, _ = p.Admin().CreateNamespace(ctx, adminapi.CreateNamespace{Name: name})
}

func TestMetadataNodeWithFaultyDiskWithdraws(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, fault := range metadataDiskFaults {
		for _, role := range []string{"idle-leader", "writing-leader", "follower"} {
			t.Run(fault.name+","+role, func(t *testing.T) {
				cluster.LongOnlyExcept(t, "fsyncs-hang,writing-leader")
				simulation.Run(t, func(t *testing.T) {
					c := cluster.Start(t, cluster.Shape{Metas: 3, Groups: []int{1}})
					victim := c.Metas[0]
					healthy := c.Metas[1]
					if role == "follower" {
						makeMetadataLeader(healthy)
					} else {
						makeMetadataLeader(victim)
					}
					c.Data[0].Stop()
					c.Data[0].Restart() // It now watches the first metadata node.
					time.Sleep(5 * time.Second)

					part := fault.part(&victim.Computer.Disk)
					part.Set(fault.manner)
					bound := time.After(11 * time.Second)
					if role == "writing-leader" {
						beginChange(victim, "stuck")
					}
					<-bound
					requireServiceWithout(t, victim, healthy, "early")
					time.Sleep(30 * time.Second)
					requireServiceWithout(t, victim, healthy, "late")

					part.Set(machinetest.Works)
					makeMetadataLeader(victim)
					c.Data[0].AwaitReply(victim.CreateNamespace("after"), "SET k v", "OK")
				})
			})
		}
	}
}

// requireServiceWithout checks that, within a second, a change reaches the data nodes and the problems name the victim.
func requireServiceWithout(t *testing.T, victim, healthy *cluster.Process, namespace string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	admin := healthy.Admin()
	created, err := admin.CreateNamespace(ctx, adminapi.CreateNamespace{Name: namespace}, adminapi.WaitApplied(time.Second))
	if err != nil || len(created.LaggingNodes) > 0 {
		t.Fatalf("%s change: %v, with the lagging nodes %v", namespace, err, created.LaggingNodes)
	}
	if c, err := admin.Cluster(ctx); err != nil || c.LeaderID == voterID(victim) {
		t.Errorf("the leader is %q, and the error is %v", c.LeaderID, err)
	}
	diagnosis, err := admin.Problems(ctx)
	namesVictim := func(p adminapi.ClusterProblem) bool { return p.Subject == "metadata node "+voterID(victim) }
	if !slices.ContainsFunc(diagnosis.Problems, namesVictim) {
		t.Errorf("the problems are %v, and the error is %v", diagnosis.Problems, err)
	}
	if _, err := victim.Admin().Problems(t.Context()); err == nil || !strings.Contains(err.Error(), "until its disk works again") {
		t.Errorf("the faulty node itself answers with %v", err)
	}
}

// Where no other leader could be elected, a leader with a stalled disk goes on granting leases, and doesn't exit.
func TestStalledMetadataLeaderStaysWithoutASuccessor(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, row := range []struct{ voters, stalled, killed int }{{1, 1, 0}, {3, 3, 0}, {3, 2, 0}, {3, 1, 1}} {
		t.Run(fmt.Sprintf("voters=%d,stalled=%d,killed=%d", row.voters, row.stalled, row.killed), func(t *testing.T) {
			cluster.LongOnlyExcept(t, "voters=3,stalled=2,killed=0")
			simulation.Run(t, func(t *testing.T) {
				c := cluster.Start(t, cluster.Shape{Metas: row.voters, Groups: []int{2}})
				leader := c.Metas[0]
				makeMetadataLeader(leader)
				primary := c.Groups[0].AwaitInSync()
				c.Data[1-primary].Kill() // Only the metadata service can renew the lease now.
				for _, p := range c.Metas[row.voters-row.killed:] {
					p.Kill()
				}
				time.Sleep(10 * time.Second)
				for _, p := range c.Metas[:row.stalled] {
					p.Computer.Disk.Writes.Set(machinetest.Hangs)
				}
				beginChange(leader, "stuck")
				for range 40 {
					c.Data[primary].RequireReplies("", "SET k v", "OK")
					time.Sleep(time.Second)
				}
				if _, err := leader.Admin().Problems(t.Context()); err == nil || !strings.Contains(err.Error(), "its disk has not responded") {
					t.Errorf("the request for the problems has ended with %v", err)
				}
				for _, p := range c.Metas[:row.stalled] {
					if strings.Contains(p.Log(), "withdraws") {
						t.Errorf("%s has withdrawn", voterID(p))
					}
					p.Computer.Disk.Writes.Set(machinetest.Works)
				}
				leader.CreateNamespace("after")
			})
		})
	}
}
