package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// preloadRoundsMax limits how often rows are preloaded for the same commands. The first round loads the keys, and the second
// the members of large collections, whose rows can only be found through their key. The third is for rows that a flush has
// invalidated meanwhile.
const preloadRoundsMax = 3

// preloader finds the rows that a session's commands name and that aren't in memory, so that they can be read in parallel
// and without locks before the commands run (see store.Preload).
type preloader struct {
	store.Preload
	positions []int
}

// collect fills the Preload for a session's planned commands, and reports whether any rows should be read. round is the
// number of earlier rounds for the same commands.
func (p *preloader) collect(e *Executor, part *batchPart, st *store.Store, round int) bool {
	s := part.session
	if round >= preloadRoundsMax || !usesData(part.plan) || !s.namespaceIn(st).WantsPreload() {
		return false
	}
	p.Reset(s.namespaceIn(st))
	db := s.DB
	for i := range part.plan {
		if call, args := &part.plan[i], part.cmds[i].Args; call.kind == kindData {
			if call.shard != nil {
				p.SetShard(st.Shard(call.shard.ID))
			}
			p.addCall(db, call, args)
		} else {
			db = part.dbAfter(call, db, args)
		}
	}
	p.SetShard(s.namespaceIn(st))
	if p.RowCount() == 0 || round == 0 && !e.mayPreload(part) {
		p.Reset(nil)
		return false
	}
	return true
}

// addCall adds the rows of one command's keys and members.
func (p *preloader) addCall(db int, call *planned, args [][]byte) {
	cmd := call.cmd
	metaOnly := cmd.ignoresKeyValues(args)
	p.positions = cmd.Keys.Positions(args, p.positions[:0])
	for _, at := range p.positions {
		p.AddKey(db, args[at], metaOnly)
	}
	p.positions = cmd.Members.Positions(args, p.positions[:0])
	if len(p.positions) > 0 {
		datatype.PreloadMembers(&p.Preload, db, args[1], args, p.positions, cmd.Flags&family.FlagMetaOnly != 0)
	}
}

// preloadNow preloads the rows of one session's commands on the calling goroutine, which must hold no locks.
func (p *preloader) preloadNow(e *Executor, part *batchPart, st *store.Store) {
	for round := 0; p.collect(e, part, st, round); round++ {
		p.ReadAndWait()
		p.Reset(nil)
	}
}

// ignoresKeyValues reports whether a call needs only the metadata of its keys, according to FlagMetaOnly and Redis' key flags.
func (c *command) ignoresKeyValues(args [][]byte) bool {
	switch {
	case c.Flags&family.FlagMetaOnly != 0:
		return c.Members.First == 0
	case c.UsesOf != nil:
		return discardsValue(c.UsesOf(args))
	}
	uses := c.Keys.Uses
	return len(uses) == 1 && len(uses[0].Flags) > 0 && discardsValue(uses[0].Flags[0])
}

// discardsValue reports whether Redis' key flags begin with the one for overwriting or removing a key.
func discardsValue(flags string) bool {
	return strings.HasPrefix(flags, "OW") || strings.HasPrefix(flags, "RM")
}

// mayPreload reports whether the namespace's rate limits allow preloading for a session's planned commands. The limits are only
// checked when the commands run, so a tenant could otherwise keep the disk busy with commands that are then refused. Preloads
// are charged to separate buckets with the same rates.
func (e *Executor) mayPreload(part *batchPart) bool {
	s := part.session
	if s.ns.restrictions == nil {
		return true
	}
	limits := &s.ns.restrictions.limits
	rates := &s.ns.state.rates
	now := e.env.Clock().UnixNano()
	bytes := 0
	for i := range part.plan {
		bytes += len(part.cmds[i].Raw)
	}
	return (limits.OutBytes.Hard == 0 || rates.OutBytes.HasCapacity(now)) &&
		(limits.Commands.Hard == 0 || rates.PreloadCommands.TryCharge(len(part.plan), limits.Commands.Hard, now)) &&
		(limits.InBytes.Hard == 0 || rates.PreloadBytes.TryCharge(bytes, limits.InBytes.Hard, now))
}
