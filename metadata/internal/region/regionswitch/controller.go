// Package regionswitch carries out a planned change of the active region.
//
// A switch uses only changes that are safe by themselves, so it can stop anywhere without losing a write:
//
//  1. The request lets the target's nodes join the in-sync sets. The primaries add them as they add any replica.
//  2. Once every group has min-insync members there, each gets an ordinary switchover.
//  3. The votes in Raft follow (package suffrage). They move last, so that the metadata service doesn't depend on the link for long.
//  4. One command makes the target active, and removes the former region from the in-sync sets.
//
// The simple way would be to store the step, and go through them once. But failovers go on meanwhile, and may choose a node of the
// former region. Nodes reboot, and groups are created. So the metadata stores only where the primaries and the votes belong, and each
// round derives the next step from the cluster as it is. A new leader therefore needs nothing from its predecessor, any node can report
// the progress, and an abort is the same procedure with the other region as its destination.
//
// A switch never gives up by itself. After a timeout, neither direction is known to be the better one.
package regionswitch

import (
	"context"
	"log/slog"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	roundInterval = 200 * time.Millisecond
	idleInterval  = time.Second // Without a switch. One that begins changes the state, which ends the wait.
	// A switchover pauses its group's writes even if it fails, so further attempts become rarer.
	switchoverBackoffMin = 3 * time.Second
	switchoverBackoffMax = 30 * time.Second
)

// Run advances the switch in progress whenever the node is the Raft leader, until ctx ends.
func Run(ctx context.Context, node *consensus.Node, groups *control.Controller, log *slog.Logger) {
	observer := Observer{Node: node, Control: groups}
	loop := leadership.Loop{Node: node, Interval: idleInterval, StateChanged: node.Feed().Changed, ReadFirst: true}
	loop.Run(ctx, func(term *leadership.Term) {
		var c *controller
		for term.Next() {
			state := node.State()
			switching := state.Cluster().GetRegions().GetSwitching()
			if switching == nil {
				continue
			}
			if c == nil || c.revision != switching.Revision {
				c = &controller{node: node, observer: observer, log: log, term: term.Number, revision: switching.Revision, attempts: map[uint32]attempts{}}
			}
			if err := c.advance(ctx, state); err != nil {
				log.Debug("a step of the region switch had no effect", "err", err)
			}
			// A round changes the state itself, so changes must not shorten the pause between two rounds.
			retry.Sleep(ctx, roundInterval)
			term.WakeAfter(0)
		}
	})
}

// controller lives for one Raft term, and one direction of one switch.
type controller struct {
	node     *consensus.Node
	observer Observer
	log      *slog.Logger
	term     uint64
	revision uint64
	attempts map[uint32]attempts // By group id.
	logged   string
}

// attempts paces one group's switchovers.
type attempts struct {
	count   int
	backoff retry.Backoff
	nextAt  time.Time
}

func (c *controller) advance(ctx context.Context, state *raftfsm.State) error {
	next, err := c.observer.plan(ctx, state)
	if err != nil {
		return err
	}
	destination := region.Destination(state.Cluster())
	if c.logged != next.WaitsFor {
		c.logged = next.WaitsFor
		c.log.Info("switching regions", "to", destination, "step", next.Step, "waits_for", next.WaitsFor)
	}
	for _, s := range next.switchovers {
		if err := c.beginSwitchover(ctx, s); err != nil {
			return err
		}
	}
	if next.command == nil {
		return nil
	}
	err = c.propose(ctx, next.command)
	if err == nil && next.Step == adminapi.SwitchStepFinish {
		c.log.Info("the region switch has ended", "active", destination)
	}
	return err
}

// beginSwitchover tries a group's successors in turn, since a failure may be the fault of one.
func (c *controller) beginSwitchover(ctx context.Context, s switchover) error {
	tried, known := c.attempts[s.group]
	if !known {
		tried.backoff = retry.Backoff{Min: switchoverBackoffMin, Max: switchoverBackoffMax}
	}
	if time.Now().Before(tried.nextAt) {
		return nil
	}
	target := s.successors[tried.count%len(s.successors)]
	tried.count++
	tried.nextAt = time.Now().Add(tried.backoff.Next())
	c.attempts[s.group] = tried
	return c.propose(ctx, &raftfsm.BeginPromotion{Target: target})
}

func (c *controller) propose(ctx context.Context, command raftfsm.Command) error {
	// Each round repeats a refused command, and even those stay in the Raft log.
	if _, _, refusal := c.node.State().DryRun(command, time.Now().UnixMilli()); refusal != nil {
		return refusal
	}
	_, err := c.node.ProposeInTerm(ctx, c.term, command)
	return err
}
