package control

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/raftfsm"
)

// keepGroups has a keeper see to each group with a record while this node leads.
func (c *Controller) keepGroups(ctx context.Context) {
	for ctx.Err() == nil {
		leader := c.node.LeaderChanged()
		if id, _, ok := c.node.Leader(); ok && id == c.node.NodeID() {
			// A read waits until everything of earlier terms is applied: a primary that the leader before has proposed is decided then.
			if _, err := c.node.Read(ctx); err == nil {
				if term, ok := c.lead(); ok {
					c.keepIn(ctx, term)
					continue
				}
			}
		}
		timer := time.NewTimer(tick)
		select {
		case <-ctx.Done():
		case <-leader:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// keepIn has keepers for one term, and returns when it is over.
func (c *Controller) keepIn(ctx context.Context, term uint64) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	defer c.forgetKeepers()
	for ctx.Err() == nil {
		leader, changed := c.node.LeaderChanged(), c.node.Feed().Changed()
		if now, ok := c.lead(); !ok || now != term {
			return
		}
		for g := range c.node.State().Groups() {
			if g.Record != nil && c.keeper(term, g.Id) == nil {
				k := c.newKeeper(term, g.Id)
				wg.Go(func() { k.run(ctx) })
			}
		}
		timer := time.NewTimer(tick)
		select {
		case <-ctx.Done():
		case <-leader:
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// newKeeper makes the keeper of a group, whom questions of this term find from now on.
func (c *Controller) newKeeper(term uint64, id uint32) *keeper {
	k := &keeper{
		id: id, cluster: c.node.ClusterID(), log: c.log.With("group", id), reach: newReach(c.config.DialOptions), tally: &c.tally, patience: c.config.PromotionMax,
		scale: c.config.TimeoutScale, state: c.node.State, changed: c.node.Feed().Changed,
		propose: func(ctx context.Context, command raftfsm.Command) (raftfsm.Result, error) {
			return c.node.ProposeInTerm(ctx, term, command)
		},
	}
	k.begin()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keepers == nil {
		c.keepers = map[uint32]*keeper{}
	}
	c.keepers[id], c.keepTerm = k, term
	return k
}

// keeper returns the keeper of a group in a term, nil if there is none yet.
func (c *Controller) keeper(term uint64, id uint32) *keeper {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keepTerm != term {
		return nil
	}
	return c.keepers[id]
}

func (c *Controller) forgetKeepers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keepers = nil
}
