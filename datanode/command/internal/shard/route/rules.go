package route

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Rule says how a command is divided among the shards, and how its replies are merged.
type Rule struct {
	target  target
	keyStep int // For byKey, the number of arguments that belong to each key.
	// arguments, unless nil, returns the command that the parts send instead of the client's.
	arguments func(args [][]byte) [][]byte
	// merge returns the reply to a call. Unless the rule is bestEffort, all parts have succeeded.
	merge func(*round, *call) ([]byte, error)
	// bestEffort sends the other parts at once if a group can't be reached.
	bestEffort bool
	// allGroups includes the shards of other groups for a cluster client too.
	allGroups bool
}

// target says where the parts of a command go.
type target uint8

const (
	byKey         target = iota // Each shard gets its keys.
	everyShard                  // Each shard gets the whole command.
	cursorShard                 // The command goes to the shard that its cursor names.
	everyGroup                  // Each group that has a shard gets the whole command.
	writtenGroups               // Likewise, if the client has written to that group.
)

// RuleFor returns the rule of a command that may span shards, given its full name, or nil.
func RuleFor(command string) *Rule {
	switch command {
	case "mget":
		return &Rule{keyStep: 1, merge: mergeByPosition}
	case "mset":
		return &Rule{keyStep: 2, merge: takeFirst}
	case "ts.madd":
		return &Rule{keyStep: 3, merge: mergeByPosition}
	case "ts.mget", "ts.queryindex", "ts.querylabels":
		return &Rule{target: everyShard, merge: mergeByName, allGroups: true}
	case "ts.mrange", "ts.mrevrange":
		return &Rule{target: everyShard, merge: mergeRanges, allGroups: true}
	case "del", "unlink", "exists", "touch":
		return &Rule{keyStep: 1, merge: sum}
	case "dbsize":
		return &Rule{target: everyShard, merge: sum}
	case "keys":
		return &Rule{target: everyShard, merge: concatenate}
	case "randomkey":
		return &Rule{target: everyShard, merge: takeRandom}
	case "flushdb", "flushall", "function|load", "function|delete", "function|flush", "function|restore":
		return &Rule{target: everyShard, merge: takeFirst}
	case "info", "memory|stats": // A routed session answers both with its shard's counters.
		return &Rule{target: everyShard, merge: sumIfComplete, bestEffort: true}
	case "scan":
		return &Rule{target: cursorShard, merge: replaceCursor}
	case "script|kill", "function|kill":
		return &Rule{target: everyGroup, merge: takeSuccess, bestEffort: true}
	case "acl|log":
		return &Rule{target: everyGroup, arguments: askForAllDenials, merge: mergeDenials}
	case "slowlog|get":
		return &Rule{target: everyGroup, merge: mergeSlowCalls}
	case "slowlog|len":
		return &Rule{target: everyGroup, merge: sum}
	case "slowlog|reset", "config|resetstat":
		return &Rule{target: everyGroup, merge: takeFirst}
	case "latency|latest":
		return &Rule{target: everyGroup, merge: mergeLatestSpikes}
	case "latency|history":
		return &Rule{target: everyGroup, merge: mergeSpikes}
	case "latency|reset":
		return &Rule{target: everyGroup, merge: maximum}
	case "wait", "waitaof":
		return &Rule{target: writtenGroups, merge: minimum}
	}
	return nil
}

// Connect returns a request that opens a link to every group, and gives it the round's settings.
func Connect() Request {
	return Request{Args: [][]byte{[]byte("PING")}, Rule: &Rule{target: everyGroup, merge: takeFirst}}
}

// DividesKeys reports whether the command has keys, which may be in several shards. r may be nil.
func (r *Rule) DividesKeys() bool { return r != nil && r.target == byKey }

// AsksGroups reports whether the command concerns the groups' nodes, and not the shards' data.
func (r *Rule) AsksGroups() bool { return r.target >= everyGroup }

// keyBytes is the memory that dividing a command takes for each key, and merging its replies.
const keyBytes = 12

// begin appends the first parts of a call. There is at least one.
func (o *round) begin(c *call) {
	p := part{call: c, slots: hashslot.Range{First: c.Slot, Last: c.Slot}}
	switch {
	case c.Rule == nil:
	case c.Rule.target == cursorShard:
		p.slots.First, p.err = o.resolveCursor(c)
		p.slots.Last = p.slots.First
	case c.Rule.target != byKey:
		o.beginWithoutKeys(c)
		return
	case (len(c.Args)-1)%c.Rule.keyStep != 0:
		p.err = family.Error("ERR wrong number of arguments for '" + strings.ToLower(string(c.Args[0])) + "' command")
	case !o.charge(c, len(c.Args)/c.Rule.keyStep*keyBytes):
		p.err = ErrMemory
	default:
		p.keys = make([]int32, 0, len(c.Args)/c.Rule.keyStep)
		for at := 1; at < len(c.Args); at += c.Rule.keyStep {
			p.keys = append(p.keys, int32(at))
		}
	}
	o.divide(p)
}

func (o *round) beginWithoutKeys(c *call) {
	for _, s := range o.ns.ActiveShards() {
		_, written := o.cfg.Written[s.Owner()]
		switch {
		case !o.covers(s) && !c.Rule.allGroups, c.Rule.target == writtenGroups && !written:
		case c.Rule.AsksGroups() && slices.ContainsFunc(o.parts, func(p part) bool { return p.group == s.Owner() }):
		default:
			o.divide(part{call: c, slots: s.Slots, group: s.Owner()})
		}
	}
	if c.pending == 0 { // The shards with the client's writes have moved, which has replicated them.
		o.add(part{call: c, group: o.cfg.Group})
	}
}

// covers reports whether commands without keys include a shard.
func (o *round) covers(s placement.Shard) bool { return !o.ownShards || s.Owner() == o.cfg.Group }

// divide appends a part for each shard that has some of p's keys or slots in the round's view.
func (o *round) divide(p part) {
	switch rule := p.call.Rule; {
	case p.err != nil:
		o.add(p)
	case rule != nil && rule.AsksGroups():
		if !slices.ContainsFunc(o.ns.ActiveShards(), func(s placement.Shard) bool { return s.Owner() == p.group }) {
			p.group = o.ns.ShardOfSlot(p.slots.First).Owner()
		}
		o.add(p)
	case rule == nil:
		p.group = o.ns.ShardOfSlot(p.slots.First).Owner()
		o.add(p)
	case rule.target == byKey:
		index := make(map[placement.ShardID]int)
		for _, at := range p.keys {
			s := o.ns.ShardOfSlot(hashslot.Of(p.call.Args[at]))
			i, ok := index[s.ID]
			if !ok {
				i, index[s.ID] = len(o.parts), len(o.parts)
				o.add(part{call: p.call, group: s.Owner()})
			}
			o.parts[i].keys = append(o.parts[i].keys, at)
		}
	default:
		for slot := p.slots.First; slot <= p.slots.Last; {
			s := o.ns.ShardOfSlot(slot)
			o.add(part{call: p.call, slots: s.Slots, shard: s.ID, group: s.Owner()})
			if slot = s.Slots.Last + 1; rule.target == cursorShard {
				break
			}
		}
	}
}

func (o *round) add(p part) {
	p.call.pending++
	o.parts = append(o.parts, p)
}
