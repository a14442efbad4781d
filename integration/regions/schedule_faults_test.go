package regions

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/machine/machinetest"
)

// stepFault breaks one node. Nodes that have stopped are started again after the repair.
type stepFault struct {
	name string
	set  func(p *cluster.Process, neighbours []*cluster.Process, manner machinetest.Manner)
	stop func(p *cluster.Process)
}

var stepFaults = []stepFault{
	{name: "kill", stop: (*cluster.Process).Kill},
	{name: "power cut", stop: (*cluster.Process).CutPower},
	{name: "pause", set: func(p *cluster.Process, _ []*cluster.Process, manner machinetest.Manner) {
		p.Computer.Processor.Set(manner)
	}},
	{name: "stalled fsync", set: func(p *cluster.Process, _ []*cluster.Process, manner machinetest.Manner) {
		p.Computer.Disk.Syncs.Set(manner)
	}},
	{name: "cut off in its region", set: func(p *cluster.Process, neighbours []*cluster.Process, manner machinetest.Manner) {
		cluster.SetLinks([]*cluster.Process{p}, neighbours, manner)
	}},
}

// stepTrigger finds a random step of an operation. Every line that a node logs is a step, so a new step needs no entry in a table.
type stepTrigger struct {
	nodes     []*cluster.Process
	remaining atomic.Int64
	reached   chan *cluster.Process
}

func (b *scheduleBed) onLog(p *cluster.Process) {
	trigger := b.trigger.Load()
	if trigger == nil || !slices.Contains(trigger.nodes, p) {
		return
	}
	if trigger.remaining.Add(-1) == 0 {
		trigger.reached <- p
		time.Sleep(20 * time.Millisecond) // The fault strikes before the node's next step.
	}
}

// awaitRandomStep returns one of the nodes, which is held at a step.
func (b *scheduleBed) awaitRandomStep(nodes []*cluster.Process) *cluster.Process {
	trigger := &stepTrigger{nodes: nodes, reached: make(chan *cluster.Process, 1)}
	trigger.remaining.Store(1 + b.random.Int64N(int64(4*len(nodes))))
	fallback := nodes[b.random.IntN(len(nodes))]
	b.trigger.Store(trigger)
	defer b.trigger.Store(nil)
	select {
	case p := <-trigger.reached:
		return p
	case <-time.After(15 * time.Second):
		cluster.Logf("the operation had fewer steps than were drawn")
		return fallback
	}
}

// breakAtRandomStep breaks the node that reaches the step, or another one. It returns after the repair.
func (b *scheduleBed) breakAtRandomStep(nodes []*cluster.Process) {
	victim := b.awaitRandomStep(nodes)
	if b.random.IntN(3) == 0 {
		victim = nodes[b.random.IntN(len(nodes))]
	}
	fault := stepFaults[b.random.IntN(len(stepFaults))]
	duration := b.drawDuration(8 * time.Second)
	cluster.Logf("fault: %s, %s, for %v", victim.Computer.Name, fault.name, duration)
	b.exposeAsync(duration)
	if fault.stop != nil {
		fault.stop(victim)
		time.Sleep(duration)
		victim.Start()
		return
	}
	neighbours := b.East.All()
	if !slices.Contains(neighbours, victim) {
		neighbours = b.West.All()
	}
	neighbours = slices.DeleteFunc(neighbours, func(p *cluster.Process) bool { return p == victim })
	fault.set(victim, neighbours, machinetest.Hangs)
	time.Sleep(duration)
	fault.set(victim, neighbours, machinetest.Works)
}

// holdBack cuts a part of the standby off early, so that its logs and views end at different times.
func (b *scheduleBed) holdBack() {
	parts := [][]*cluster.Process{nil, b.standby.Metas, b.standby.Groups[0], b.standby.Groups[1], b.standby.Groups[1][:1]}
	part := parts[b.random.IntN(len(parts))]
	for _, p := range part {
		cluster.Logf("holding back %s", p.Computer.Name)
	}
	cluster.SetLinks(b.active.All(), part, machinetest.Hangs)
}

// loseActiveRegion kills the active region, cuts its power, or leaves it running behind a partition.
func (b *scheduleBed) loseActiveRegion() {
	b.Cut()
	switch b.random.IntN(4) {
	case 0:
		cluster.Logf("killing %s", b.active.Name)
		b.active.Kill()
	case 1:
		for _, p := range b.active.All() {
			p.CutPower()
		}
	}
}

func (b *scheduleBed) drawDuration(limit time.Duration) time.Duration {
	return time.Duration(b.random.Int64N(int64(limit))).Round(time.Millisecond)
}
