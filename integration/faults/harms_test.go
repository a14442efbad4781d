package faults

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// injection is a fault on one node.
type injection struct {
	bed    *testbed
	victim *node
	group  uint32 // The group that roles refer to.
	random *rand.Rand
	broken []*machinetest.Part

	// mayBeUnreachable is set if another fault can stop the victim's heartbeats, so that a clone may rightly take its id.
	mayBeUnreachable bool
}

// inflict does a harm, and returns the function that repairs it.
type inflict func(*injection) (repair func())

func ofComputer(part func(*machinetest.Computer) *machinetest.Part) func(*injection) []*machinetest.Part {
	return func(in *injection) []*machinetest.Part { return []*machinetest.Part{part(in.victim.Computer)} }
}

type direction int

const (
	outbound direction = 1 << iota
	inbound
)

// links finds the victim's links with the nodes of a role. Clients always reach the victim.
func links(d direction, peers role) func(*injection) []*machinetest.Part {
	return func(in *injection) (found []*machinetest.Part) {
		for _, peer := range in.bed.nodesOf(peers, in.group, in.victim, in.random) {
			if d&outbound != 0 {
				found = append(found, in.victim.LinkTo(peer.Process))
			}
			if d&inbound != 0 {
				found = append(found, peer.LinkTo(in.victim.Process))
			}
		}
		return found
	}
}

func breakPart(p part, state machinetest.Manner) inflict {
	return func(in *injection) func() {
		if in.broken == nil { // A flapping link stays the same when the roles change.
			in.broken = append([]*machinetest.Part{}, p.find(in)...) // Not nil, so that unnoticed reports an empty list.
		}
		for _, p := range in.broken {
			in.bed.broken.add(p, in, state)
		}
		return func() {
			for _, p := range in.broken {
				in.bed.broken.remove(p, in)
			}
		}
	}
}

// brokenParts lets several faults break one part. The latest of them decides its manner.
type brokenParts struct {
	mu     sync.Mutex
	faults map[*machinetest.Part][]breakage
}

type breakage struct {
	by     *injection
	manner machinetest.Manner
}

func (b *brokenParts) add(p *machinetest.Part, by *injection, manner machinetest.Manner) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.faults == nil {
		b.faults = map[*machinetest.Part][]breakage{}
	}
	b.faults[p] = append(b.faults[p], breakage{by, manner})
	p.Set(manner)
}

func (b *brokenParts) remove(p *machinetest.Part, by *injection) {
	b.mu.Lock()
	defer b.mu.Unlock()
	left := slices.DeleteFunc(b.faults[p], func(other breakage) bool { return other.by == by })
	b.faults[p] = left
	if len(left) == 0 {
		p.Set(machinetest.Works)
	} else {
		p.Set(left[len(left)-1].manner)
	}
}

// unnoticed reports whether the fault has broken only parts that nothing has used.
func (in *injection) unnoticed() bool {
	return in.broken != nil && !slices.ContainsFunc(in.broken, func(p *machinetest.Part) bool { return p.Hits() > 0 })
}

// flapping repeats a harm. Its periods lie on both sides of the cluster's timeouts.
func flapping(harm inflict) inflict {
	return func(in *injection) func() {
		return inBackground(func(ctx context.Context) {
			for ctx.Err() == nil {
				repair := harm(in)
				retry.Sleep(ctx, between(in.random, briefTime, 5*time.Second))
				repair()
				retry.Sleep(ctx, between(in.random, briefTime, 3*time.Second))
			}
		})
	}
}

// inBackground starts tasks, and returns a function that cancels them and waits for their end.
func inBackground(tasks ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, task := range tasks {
		running.Go(func() { task(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func kill(in *injection) func() { return in.victim.holdDown(in.victim.Kill) }

func shutDown(in *injection) func() { return in.victim.holdDown(in.victim.terminate) }

func cutPower(in *injection) func() { return in.victim.holdDown(in.victim.CutPower) }

func wipe(in *injection) func() { return in.victim.holdDown(in.victim.wipe) }

func rollBack(in *injection) func() {
	return in.victim.holdDown(in.victim.Kill, in.victim.restoreFiles)
}

func rollBackAndReboot(in *injection) func() {
	return in.victim.holdDown(in.victim.CutPower, in.victim.restoreFiles)
}

func fillDisk(in *injection) func() {
	in.victim.Computer.Disk.SetUsedPercent(100)
	return func() { in.victim.Computer.Disk.SetUsedPercent(0) }
}

// fillDiskToReserve leaves three quarters of the default reserve, with which small tenants go on writing.
func fillDiskToReserve(in *injection) func() {
	in.victim.Computer.Disk.SetFreeBytes(192 << 20)
	return func() { in.victim.Computer.Disk.SetUsedPercent(0) }
}

// startClone starts a copy of the victim's files on another computer, and sends it a share of the clients.
func startClone(in *injection) func() {
	original := in.victim
	clone := &node{id: "the clone of " + original.id, group: original.group}
	clone.Process = cluster.NewProcess(in.bed.t, original.Kind, slices.Clone(original.Args)...)
	for _, flag := range []string{"--probe-addr", "--metrics-addr", "--balancer-addr"} {
		if slices.Contains(clone.Args, flag) {
			clone.SetFlag(flag, porttest.Addr(in.bed.t))
		}
	}
	clone.BalancerAddr = cluster.FlagValue(clone.Args, "--balancer-addr")
	clone.OnLog = func(line string) {
		if in.mayBeUnreachable && strings.Contains(line, "joined the cluster") {
			in.bed.operator.Replaced.Store(original.id, true)
		}
	}
	clone.region = original.region
	clone.disk.watch(clone)
	in.bed.clone = clone
	original.CopyFiles(clone.Dir)
	clone.Start()
	in.bed.load.SetEndpoints(allEndpoints(append([]*node{clone}, in.bed.nodes...)))
	return func() {
		clone.Kill()
		in.bed.load.SetEndpoints(allEndpoints(in.bed.nodes))
	}
}
