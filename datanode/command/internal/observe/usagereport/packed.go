package usagereport

import (
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/command/internal/shard/shardrefusal"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Packed is what the reports must remember of an idle namespace whose Namespace was dropped.
type Packed struct {
	tokens      []packedToken
	limited     limitedCounts
	unshardable *shardrefusal.Tally // Nil if it would be empty.
}

type packedToken struct {
	id      string
	lastMS  int64
	changed bool // Its usage had not been reported when it was packed.
}

// AwaitsReport reports whether the namespace has activity or load that the next report must check.
func (n *Namespace) AwaitsReport() bool { return n.marked.Load() }

// CanPack reports whether a Packed can stand for the namespace, once it awaits no report. Like Pack, it may only be called from
// Node.AfterReport.
func (n *Namespace) CanPack() bool {
	return !n.reported.overSoft && n.Refused.Total(&n.Queue.Clock) == 0
}

// Pack returns the packed form of a namespace without sessions.
func (n *Namespace) Pack() Packed {
	n.reported.packed = true
	p := Packed{limited: n.reported.limited}
	n.WithTokens(func(ts *Tokens) {
		for id, t := range ts.byID {
			p.tokens = append(p.tokens, packedToken{id, t.lastMS, t.hasChanged()})
		}
	})
	if n.Unshardable.Total(&n.Queue.Clock) > 0 {
		p.unshardable = new(shardrefusal.Tally)
		n.Unshardable.MoveTo(p.unshardable)
	}
	return p
}

// Unpack restores a new Namespace, whose Counters are already restored. All that they have counted was reported before, or is in the backlog.
func (n *Namespace) Unpack(p *Packed) {
	n.reported = lastReport{
		commands: n.Counters.Load(stats.Commands), in: n.Counters.Load(stats.InBytes), out: n.Counters.Load(stats.OutBytes),
		limited: p.limited, measured: n.totalWork(),
	}
	n.reported.activity = n.activity()
	n.WithTokens(func(ts *Tokens) {
		ts.byID = make(map[string]*tokenUse, len(p.tokens))
		for _, t := range p.tokens {
			use := &tokenUse{lastMS: t.lastMS}
			if !t.changed {
				use.reportedMS = t.lastMS
			}
			ts.byID[t.id] = use
		}
	})
	if p.unshardable != nil {
		p.unshardable.MoveTo(&n.Unshardable)
	}
	n.MarkForReport() // The rotation repeats only what was reported from this Namespace.
}

// describe adds the packed figures to use, and appends those of the tokens that still exist.
func (p *Packed) describe(use *atollpb.NamespaceUse, tokens []*atollpb.TokenUse, v *tenant.View, clock *shardrefusal.Clock) []*atollpb.TokenUse {
	p.limited.describe(use)
	use.UnshardableWindowMs = atLeast0(clock.Window().Milliseconds())
	if p.unshardable != nil {
		use.UnshardableRequests = p.unshardable.Total(clock)
	}
	for _, t := range p.tokens {
		if v.Token(t.id) != nil {
			tokens = append(tokens, &atollpb.TokenUse{TokenId: t.id, LastUsedMs: t.lastMS})
		}
	}
	return tokens
}
