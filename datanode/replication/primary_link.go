package replication

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	linkProbeEvery = time.Second // Also the timeout of a probe.
	// cutOffProbes is how many probes of the primary must fail in a row before a replica counts as cut off. Another replica must answer
	// as many, because connections return one by one after a partition.
	cutOffProbes = 4
)

// cutOffState says that a replica can't reach the primary of an epoch.
type cutOffState struct {
	epoch   uint64
	reaches []string // The other replicas that answer.
}

// watchPrimaryLink maintains m.cutOff until ctx ends.
//
// A primary that only its replicas can't reach keeps its lease, and refuses guaranteed writes. Replacing it loses its latest other
// writes, so the metadata leader must know that the replicas would do better. A stream can also be silent because the replica is busy.
// So a replica that hears nothing probes all nodes of its group. Standbys take no part, since they can't replace the primary.
func (m *Member) watchPrimaryLink(ctx context.Context) {
	every := m.cfg.TimeoutScale.Scale(linkProbeEvery)
	var epoch uint64
	failures := 0
	answered := make(map[string]int) // How many probes each replica has answered in a row, while the primary answered none.
	for next := time.Now().Add(every); retry.Sleep(ctx, time.Until(next)); {
		next = time.Now().Add(every)
		g := m.placement().Group
		silent := g.GetRecord() != nil && g.GetPrimary() != m.cfg.NodeID && m.cfg.Now().Sub(m.Status().Heard) > every
		silent = silent && !standby.Is(g, m.cfg.NodeID)
		var reached []string
		if silent {
			reached = m.probeNodes(ctx, g, every)
		}
		if !silent || slices.Contains(reached, g.GetPrimary()) || g.GetEpoch() != epoch {
			epoch = g.GetEpoch()
			failures = 0
			clear(answered)
			m.cutOff.Store(nil)
			continue
		}
		failures++
		maps.DeleteFunc(answered, func(id string, _ int) bool { return !slices.Contains(reached, id) })
		for _, id := range reached {
			answered[id]++
		}
		if failures >= cutOffProbes {
			reached = slices.DeleteFunc(reached, func(id string) bool { return answered[id] < cutOffProbes })
			m.cutOff.Store(&cutOffState{epoch, reached})
		}
	}
}

// probeNodes returns the group's other nodes that answer within the timeout.
func (m *Member) probeNodes(ctx context.Context, g *atollpb.Group, timeout time.Duration) []string {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nodes := append([]string{g.GetPrimary()}, standby.ActiveReplicas(g)...)
	var probes sync.WaitGroup
	for i, id := range nodes {
		probes.Go(func() {
			if id == m.cfg.NodeID || !m.answers(ctx, id) {
				nodes[i] = ""
			}
		})
	}
	probes.Wait()
	return slices.DeleteFunc(nodes, func(id string) bool { return id == "" })
}

// answers opens a replication stream without a hello message, which a node of any release and role refuses at once.
func (m *Member) answers(ctx context.Context, id string) bool {
	client, err := m.dial(id)
	if err != nil {
		return false
	}
	stream, err := client.Follow(ctx)
	if err != nil {
		return false
	}
	_ = stream.Send(&atollpb.SinkMessage{}) // Recv returns the stream's error.
	_, err = stream.Recv()
	return status.Code(err) == codes.InvalidArgument
}
