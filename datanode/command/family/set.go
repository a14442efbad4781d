package family

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func setSpecs() []Spec {
	return []Spec{
		{Name: "sadd", Arity: -3, Flags: flagsGrowFast, Keys: At("1 RW insert"), Names: At("2..-1"), Members: At("2..-1"), Since: "1.0.0", Summary: "Adds members to a set and counts the new ones.", Run: onData(saddCommand)},
		{Name: "scard", Arity: 2, Flags: flagsReadFast, Keys: At("1 RO"), Since: "1.0.0", Summary: "Counts the members of a set.", Run: onData(scardCommand)},
		{Name: "sismember", Arity: 3, Flags: flagsReadFast, Keys: At("1 RO"), Members: At("2"), Since: "1.0.0", Summary: "Checks whether a set has a member.", Run: onData(sismemberCommand)},
		{Name: "smembers", Arity: 2, Flags: flagsRead, Keys: At("1 RO access"), Since: "1.0.0", Summary: "Lists the members of a set.", Run: onData(sinterCommand)},
		{Name: "smismember", Arity: -3, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "6.2.0", Summary: "Checks, for each given member, whether a set has it.", Run: onData(smismemberCommand)},
		{Name: "smove", Arity: 4, Flags: flagsWriteFast, Keys: At("1 RW access delete; 2 RW insert"), Names: At("3"), Since: "1.0.0", Summary: "Takes a member out of one set and adds it to another.", Run: onData(smoveCommand), Unsent: smoveUnsent, CountsKeys: true},
		{Name: "spop", Arity: -2, Traits: TraitVolatile, Flags: flagsWriteFast, Keys: At("1 RW access delete"), Since: "1.0.0", Summary: "Removes random members from a set and returns them.", Run: onData(spopCommand)},
		{Name: "srandmember", Arity: -2, Traits: TraitVolatile, Flags: flagsRead, Keys: At("1 RO access"), Since: "1.0.0", Summary: "Picks members at random without removing them.", Run: onData(srandmemberCommand)},
		{Name: "srem", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW delete"), Members: At("2..-1"), Since: "1.0.0", Summary: "Removes members from a set, and deletes the key if none remain.", Run: onData(sremCommand)},
		{Name: "sscan", Arity: -3, Flags: flagsRead, Keys: At("1 RO access"), Since: "2.8.0", Summary: "Lists a set's members incrementally, with a cursor.", Run: onData(sscanCommand)},
	}
}

// openSet opens the set at the command's key, or replies with an error.
func openSet(c *Ctx, w *dataCall) (datatype.Set, bool) {
	s, err := w.Set(c.Args[1])
	if err != nil {
		c.Fail(err)
	}
	return s, err == nil
}

func saddCommand(c *Ctx, w *dataCall) {
	s, ok := openSet(c, w)
	if !ok {
		return
	}
	var added int64
	for _, member := range c.Args[2:] {
		added += bit(s.Add(member))
	}
	if added > 0 {
		s.SaveAndNotify("sadd")
	}
	c.Out.Int(added)
}

func sremCommand(c *Ctx, w *dataCall) {
	s, ok := openSet(c, w)
	if !ok {
		return
	}
	var removed int64
	for _, member := range c.Args[2:] {
		removed += bit(s.Delete(member))
	}
	if removed > 0 {
		s.SaveAndNotify("srem")
	}
	c.Out.Int(removed)
}

func scardCommand(c *Ctx, w *dataCall) {
	if s, ok := openSet(c, w); ok {
		c.Out.Int(s.Len())
	}
}

func sismemberCommand(c *Ctx, w *dataCall) {
	if s, ok := openSet(c, w); ok {
		c.Out.Int(bit(s.Has(c.Args[2])))
	}
}

func smismemberCommand(c *Ctx, w *dataCall) {
	s, ok := openSet(c, w)
	if !ok {
		return
	}
	c.Out.Array(len(c.Args) - 2)
	for _, member := range c.Args[2:] {
		if c.Out.Overflowed() {
			return
		}
		c.Out.Int(bit(s.Has(member)))
	}
}

// smoveUnsent counts one new key for the quota check, if SMOVE would create its destination.
func smoveUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	_, from := tx.Get(tx.DB(db), args[1])
	_, to := tx.Get(tx.DB(db), args[2])
	return bit(from && !to), 0
}

// smoveCommand implements SMOVE. As in Redis, it checks the destination only if the source exists.
func smoveCommand(c *Ctx, w *dataCall) {
	from, ok := openSet(c, w)
	if !ok {
		return
	}
	if from.Len() == 0 {
		c.Out.Int(0)
		return
	}
	to, err := w.Set(c.Args[2])
	if err != nil {
		c.Fail(err)
		return
	}
	member := c.Args[3]
	if !from.Has(member) || string(c.Args[1]) == string(c.Args[2]) {
		c.Out.Int(bit(from.Has(member)))
		return
	}
	from.Delete(member)
	from.SaveAndNotify("srem")
	if to.Add(member) {
		to.SaveAndNotify("sadd")
	}
	c.Out.Int(1)
}

func spopCommand(c *Ctx, w *dataCall) {
	if len(c.Args) > 3 {
		c.fail(ErrSyntax)
		return
	}
	count, counted, ok := c.parsePopCount()
	if !ok {
		return
	}
	s, ok := openSet(c, w)
	if !ok {
		return
	}
	count = min(count, s.Len())
	if !c.Out.checkRoomForBulks(count) {
		return
	}
	if counted && count > 0 && count == s.Len() {
		c.Looks.Hits++ // Redis pops a whole set by calling SUNION, which counts as a hit.
	}
	if !popInto(c, w, &s, count) {
		return // The reply exceeds the output limit, so nothing is popped.
	}
	switch {
	case counted:
		c.Out.Set(w.found.len())
	case count == 0:
		c.Out.Null()
	}
	c.Out.bulkStrings(&w.found)
}

// popInto moves count random members into w.found, and reports whether they fit in a reply.
func popInto(c *Ctx, w *dataCall, s *datatype.Set, count int64) bool {
	switch {
	case count == 0:
		return true
	case count == s.Len():
		datatype.InSetOrder(s.Each, func(member []byte) bool { return c.collectForReply(w, member) })
		if c.Out.Overflowed() {
			return false
		}
		w.DeleteKey(c.Args[1])
		w.Notify("spop", c.Args[1])
		w.Notify("del", c.Args[1])
		return true
	default:
		r := randomMembers(c, s)
		// RandomForRemoval takes members that other commands have drawn, so a script's next attempt would get another one.
		if s.IsMultiRow() && (count > 1 || !c.Scripted) {
			r.pick = func() (member, value []byte, ok bool) { return s.RandomForRemoval(c.random), nil, true }
		}
		gather(c, w, randomOptions{count: count}, r, count)
		if c.Out.Overflowed() {
			return false
		}
		for i := range w.found.len() {
			s.Delete(w.found.at(i))
		}
	}
	s.SaveAndNotify("spop")
	return true
}

func srandmemberCommand(c *Ctx, w *dataCall) {
	if len(c.Args) > 3 {
		c.fail(ErrSyntax)
		return
	}
	// SRANDMEMBER has no option like WITHVALUES. Without the length check above, parseRandom would accept an empty
	// argument as that option.
	o, ok := parseRandom(c, "")
	if !ok {
		return
	}
	s, ok := openSet(c, w)
	if !ok {
		return
	}
	if o.counted && o.count >= s.Len() { // As in Redis, this lists the whole set.
		datatype.InSetOrder(s.Each, func(member []byte) bool { return c.collectForReply(w, member) })
		c.Out.Array(w.found.len())
		c.Out.bulkStrings(&w.found)
		return
	}
	replyRandom(c, w, o, *randomMembers(c, &s), nil)
}

func randomMembers(c *Ctx, s *datatype.Set) *randomSource {
	r := &randomSource{n: s.Len(), walk: func(fn func(name, value []byte) bool) {
		s.Each(func(member []byte) bool { return fn(member, nil) })
	}}
	if s.IsLarge() {
		r.pick = func() (member, value []byte, ok bool) { return s.RandomMember(c.random), nil, true }
	}
	return r
}

// openSets opens the sets at some keys, or replies with an error.
func openSets(c *Ctx, w *dataCall, keys [][]byte) ([]datatype.Set, bool) {
	sets, space := allocate[datatype.Set](c, len(keys))[:0], w.spaceWithHitStats(c)
	seen := map[string]bool{}
	for i, key := range keys {
		set, err := space.Set(key)
		if err != nil {
			c.Fail(err)
			return nil, false
		}
		// Skip repeated keys, so that naming a key a million times doesn't give a million sets. One repeat of the first
		// key stays, because SDIFF subtracts it from itself.
		if i > 0 && len(keys) > 2 {
			if seen[string(key)] {
				continue
			}
			seen[string(key)] = true
		}
		sets = append(sets, set)
	}
	return sets, true
}
