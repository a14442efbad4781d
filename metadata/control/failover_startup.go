package control

import (
	"context"
	"sync"

	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
)

// runFailover runs the groups' failover controllers whenever this node is the Raft leader, until ctx ends.
func (c *Controller) runFailover(ctx context.Context) {
	// A linearizable read waits until all entries of earlier terms are applied. After it, any primary that the
	// previous leader proposed is either in the state or will never be committed.
	loop := leadership.Loop{Node: c.loopNode(), Interval: tick, StateChanged: c.node.Feed().Changed, ReadFirst: true}
	loop.Run(ctx, func(term *leadership.Term) { c.runFailoverInTerm(ctx, term) })
}

// runFailoverInTerm runs a failover controller for each group that supports failover. It stops them and returns when the
// Raft term ends, or when the metadata turns out to be outdated.
func (c *Controller) runFailoverInTerm(ctx context.Context, term *leadership.Term) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	defer c.dropFailoverControllers()
	for term.Next() {
		if c.isOutdated() {
			return
		}
		for g := range c.node.State().Groups() {
			if g.Record == nil || c.failoverControllerFor(term.Number, g.Id) != nil {
				continue
			}
			fc := c.newFailoverController(term.Number, g.Id)
			wg.Go(func() {
				fc.run(ctx)
				c.mu.Lock()
				defer c.mu.Unlock()
				delete(c.failovers, g.Id)
			})
		}
	}
}

// newFailoverController creates a group's controller, and registers it so that requests in this term can find it.
func (c *Controller) newFailoverController(term uint64, id uint32) *failoverController {
	fc := &failoverController{
		id:                id,
		cluster:           c.node.ClusterID(),
		log:               c.log.With("group", id),
		dialer:            newDialer(c.config.Machine, c.config.DialOptions),
		counts:            &c.failoverCounts,
		state:             c.node.State,
		changed:           c.node.Feed().Changed,
		findBrokenLinks:   c.findBrokenLinks,
		switchoverMax:     c.config.PromotionMax,
		scale:             c.config.TimeoutScale,
		failoverOnRefusal: c.config.FailoverOnRefusal,
		propose: func(ctx context.Context, command raftfsm.Command) (raftfsm.Result, error) {
			return c.node.ProposeInTerm(ctx, term, command)
		},
	}
	fc.setup()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failovers == nil {
		c.failovers = map[uint32]*failoverController{}
	}
	c.failovers[id] = fc
	c.failoverTerm = term
	return fc
}

// failoverControllerFor returns a group's failover controller for a Raft term, or nil if it has not been started.
func (c *Controller) failoverControllerFor(term uint64, id uint32) *failoverController {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failoverTerm != term {
		return nil
	}
	return c.failovers[id]
}

func (c *Controller) dropFailoverControllers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failovers = nil
}
