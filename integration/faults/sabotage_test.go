package faults

import (
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestChecksCanFail does what no cluster can survive, and presents it to the checks as a fault of one replica.
func TestChecksCanFail(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, tt := range []struct {
		name     string
		inflict  inflict
		duration duration
		want     []check
	}{
		{"clients cut off", breakPart(part{find: linksFromClients}, machinetest.Hangs), lasting, []check{stall, unanswered, honesty}},
		{"tampering", tamper, brief, []check{loss, integrity, metadata, access, exit}},
		{"no repair", func(in *injection) func() { kill(in); return func() {} }, brief, []check{recovery}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, func(t *testing.T) {
				s := scheduleOf(cell{separateNodes, replica, harm{name: tt.name, inflict: tt.inflict}, tt.duration}, *firstSeed)
				found := startTestbed(t, s).play(s.episodes[0])
				for _, want := range tt.want {
					if !slices.ContainsFunc(found, func(f finding) bool { return f.check == want }) {
						t.Errorf("%s has not failed; the findings are %v", want, found)
					}
				}
			})
		})
	}
}

func linksFromClients(in *injection) (found []*machinetest.Part) {
	for _, n := range in.bed.nodesOf(wholeGroup, in.group, nil, in.random) {
		found = append(found, n.LinkFromClients())
	}
	return found
}

// tamper changes data and metadata behind the clients' backs, and ends a healthy node.
func tamper(in *injection) func() {
	t := in.bed.t
	client := in.victim.Redis(in.bed.load.Tenants[workload.Durable].Token)
	cluster.Must(t, client.FlushAll(t.Context()).Err())
	cluster.Must(t, client.Set(t.Context(), "once:stranger", "stranger", 0).Err())
	primary, _ := in.bed.primaryAndLeader(in.group)
	primary.mu.Lock()
	defer primary.mu.Unlock()
	primary.Kill()
	return func() {
		cluster.WaitFor(t, func() bool { // The operator is done with a namespace once it has created the next.
			_, err := in.bed.admin.Clients[0].Namespace(t.Context(), in.bed.operator.Prefix+"2")
			return err == nil
		})
		_, err := in.bed.admin.Clients[0].DeleteNamespace(t.Context(), in.bed.operator.Prefix+"1")
		cluster.Must(t, err)
	}
}
