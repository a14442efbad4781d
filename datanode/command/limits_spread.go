package command

import (
	"slices"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
)

// A large packed collection takes more space once it is spread (datatype/packed_whole.go). A command that adds to it may have to spread
// it, and so needs that much quota. After any other command, spreading is optional.

// editsCollection reports whether a command changes the elements of the hashes, lists, sets or sorted sets at all its keys.
func editsCollection(spec *family.Spec) bool {
	onlyReads := func(use family.KeyUse) bool { return slices.Contains(use.Flags, "RO") }
	return slices.Contains([]string{"hash", "list", "set", "sorted-set", "geo"}, spec.Group) && !slices.ContainsFunc(spec.Keys.Uses, onlyReads)
}

// spreadGrowth returns the bytes that spreading the large packed values at a command's keys would add.
func (sc *scratch) spreadGrowth(db int, cmd *command, args [][]byte) (bytes int64) {
	if !cmd.editsCollection {
		return 0
	}
	limits := sc.ctx.Env.Data.SingleRowLimits()
	sc.positions = cmd.Keys.Positions(args, sc.positions[:0])
	targets := sc.positions
	if cmd.movesData() { // Its first key only loses an element.
		targets = targets[1:]
	}
	for _, at := range targets {
		row, _ := sc.tx.Get(sc.tx.DB(db), args[at])
		bytes += limits.SpreadGrowth(&row)
	}
	return bytes
}

// optionalGrowth is the datatype.Quota of a call. Unlike a client's write, such growth never uses the margin, and never waits for room.
// It leaves at least as much room as it takes, and a transaction or script that doesn't fit with it runs again without it.
type optionalGrowth Ctx

// TryReserve implements datatype.Quota.
func (g *optionalGrowth) TryReserve(bytes int64) bool {
	r, sc := g.Session.ns.restrictions, g.scratch
	if sc == nil || g.Session.request.keepsPacked {
		return false
	}
	limit := r.hard.Max().Bytes
	if r.evicts { // A cache is always full, and eviction follows.
		limit += limit / eviction.SpareShare
	}
	sc.reserved.stats = r.shard
	sc.reserved.extendToActual(g.Tx)
	sc.reserved.add(0, bytes)
	reserved := r.shard.reservedBytes.Load()          // Before the counters, as in reserve.
	if g.NS.Counters().Bytes+reserved+bytes > limit { // This counts bytes a second time, as the room to leave.
		sc.reserved.add(0, -bytes)
		return false
	}
	sc.reserved.optional += bytes
	return true
}
