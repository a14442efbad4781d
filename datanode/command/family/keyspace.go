package family

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func keySpecs() []Spec {
	return []Spec{
		{Name: "copy", Arity: -3, Flags: flagsGrow, Keys: At("1 RO access; 2 OW update"), Since: "6.2.0", Summary: "Copies a key, optionally to another database.", Run: onData(copyCommand), Unsent: copyUnsent, CountsKeys: true, Other: copyTarget},
		{Name: "del", Arity: -2, Flags: flagsWrite, Keys: At("1..-1 RM delete"), Since: "1.0.0", Summary: "Deletes keys and counts those that existed.", Run: onData(delCommand)},
		{Name: "exists", Arity: -2, Traits: TraitInspects, Flags: flagsReadFast | FlagMetaOnly, Keys: At("1..-1 RO"), Since: "1.0.0", Summary: "Counts how many of the given keys exist.", Run: onData(existsCommand)},
		{Name: "expire", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "1.0.0", Summary: "Sets a key to expire after a number of seconds.", Run: onData(expireCommand)},
		{Name: "expireat", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "1.2.0", Summary: "Sets a key to expire at a Unix time in seconds.", Run: onData(expireatCommand)},
		{Name: "expiretime", Arity: 2, Traits: TraitInspects, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "7.0.0", Summary: "Returns when a key expires, as a Unix time in seconds.", Run: onData(expiretimeCommand)},
		{Name: "move", Arity: 3, Kind: KindMove, Flags: flagsWriteFast, Keys: At("1 RW access update"), Since: "1.0.0", Summary: "Moves a key to another database, unless the key already exists there.", Run: onData(moveCommand), Other: moveTarget},
		{Name: "object", Arity: -2, Traits: TraitInspects | TraitAPI, Since: "2.2.3", Summary: "Subcommands that inspect how a value is stored.", Subs: objectSpecs()},
		{Name: "persist", Arity: 2, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "2.2.0", Summary: "Removes the expiry from a key.", Run: onData(persistCommand)},
		{Name: "pexpire", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "2.6.0", Summary: "Sets a key to expire after a number of milliseconds.", Run: onData(pexpireCommand)},
		{Name: "pexpireat", Arity: -3, Flags: flagsWriteFast, Keys: At("1 RW update"), Since: "2.6.0", Summary: "Sets a key to expire at a Unix time in milliseconds.", Run: onData(pexpireatCommand)},
		{Name: "pexpiretime", Arity: 2, Traits: TraitInspects, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "7.0.0", Summary: "Returns when a key expires, as a Unix time in milliseconds.", Run: onData(pexpiretimeCommand)},
		{Name: "pttl", Arity: 2, Traits: TraitInspects | TraitVolatile, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "2.6.0", Summary: "Returns the milliseconds left until a key expires.", Run: onData(pttlCommand)},
		{Name: "rename", Arity: 3, Flags: flagsWrite, Keys: At("1 RW access delete; 2 OW update"), Since: "1.0.0", Summary: "Renames a key, replacing any key that has the new name.", Run: onData(renameCommand), Grows: renameGrows},
		{Name: "renamenx", Arity: 3, Flags: flagsWriteFast, Keys: At("1 RW access delete; 2 OW insert"), Since: "1.0.0", Summary: "Renames a key, unless the new name is in use.", Run: onData(renamenxCommand), Grows: renamenxGrows},
		{Name: "touch", Arity: -2, Traits: TraitTouches, Flags: flagsReadFast | FlagMetaOnly, Keys: At("1..-1 RO"), Since: "3.2.1", Summary: "Counts the given keys that exist, and records an access to them for eviction.", Run: onData(existsCommand)},
		{Name: "ttl", Arity: 2, Traits: TraitInspects, Flags: flagsReadFast, Keys: At("1 RO access"), Since: "1.0.0", Summary: "Returns the seconds left until a key expires.", Run: onData(ttlCommand)},
		{Name: "type", Arity: 2, Traits: TraitInspects, Flags: flagsReadFast, Keys: At("1 RO"), Since: "1.0.0", Summary: "Returns the type of a key's value.", Run: onData(typeCommand)},
		{Name: "unlink", Arity: -2, Flags: flagsWriteFast, Keys: At("1..-1 RM delete"), Since: "4.0.0", Summary: "Deletes keys as DEL does.", Run: onData(delCommand)},
	}
}

func delCommand(c *Ctx, w *dataCall) {
	var deleted int64
	for _, key := range c.Args[1:] {
		deleted += bit(w.DeleteKeyAndNotify(key))
	}
	c.Out.Int(deleted)
}

func existsCommand(c *Ctx, w *dataCall) {
	var there int64
	for _, key := range c.Args[1:] {
		there += bit(w.Exists(key))
	}
	c.Out.Int(there)
}

func typeCommand(c *Ctx, w *dataCall) {
	row, _ := w.Row(c.Args[1])
	c.Out.SimpleString(row.Type.Name())
}

// expireCondition returns the condition that an option of EXPIRE or HEXPIRE names, or 0.
func expireCondition(arg []byte) datatype.Condition {
	switch {
	case is(arg, "NX"):
		return datatype.IfAbsent
	case is(arg, "XX"):
		return datatype.IfPresent
	case is(arg, "GT"):
		return datatype.IfGreater
	case is(arg, "LT"):
		return datatype.IfLess
	}
	return 0
}

// parseConditions parses the options NX, XX, GT and LT of EXPIRE, or replies with an error.
func parseConditions(c *Ctx) (when datatype.Condition, ok bool) {
	for _, arg := range c.Args[3:] {
		option := expireCondition(arg)
		if option == 0 {
			c.Out.Error("ERR Unsupported option " + string(arg))
			return 0, false
		}
		when |= option
	}
	if conflict := conditionConflict(when); conflict != "" {
		c.fail(conflict)
		return 0, false
	}
	return when, true
}

// conditionConflict returns the error reply for conditions that exclude each other, and otherwise "".
func conditionConflict(when datatype.Condition) Error {
	const exclusive = datatype.IfPresent | datatype.IfGreater | datatype.IfLess
	switch {
	case when&datatype.IfAbsent != 0 && when&exclusive != 0:
		return "ERR NX and XX, GT or LT options at the same time are not compatible"
	case when&datatype.IfGreater != 0 && when&datatype.IfLess != 0:
		return "ERR GT and LT options at the same time are not compatible"
	}
	return ""
}

func expireCommand(c *Ctx, w *dataCall)    { expire(c, w, expireEX) }
func pexpireCommand(c *Ctx, w *dataCall)   { expire(c, w, expirePX) }
func expireatCommand(c *Ctx, w *dataCall)  { expire(c, w, expireEXAT) }
func pexpireatCommand(c *Ctx, w *dataCall) { expire(c, w, expirePXAT) }

func expire(c *Ctx, w *dataCall, unit expireUnit) {
	when, ok := parseConditions(c)
	if !ok {
		return
	}
	at, ok := c.parseInt(2)
	if !ok {
		return
	}
	if at, ok = c.expiryToUnixMS(at, unit); ok {
		c.Out.Int(bit(w.Expire(c.Args[1], at, when)))
	}
}

func persistCommand(c *Ctx, w *dataCall) { c.Out.Int(bit(w.Persist(c.Args[1]))) }

func ttlCommand(c *Ctx, w *dataCall)         { replyExpiry(c, w, c.Tx.Now(), 1000) }
func pttlCommand(c *Ctx, w *dataCall)        { replyExpiry(c, w, c.Tx.Now(), 1) }
func expiretimeCommand(c *Ctx, w *dataCall)  { replyExpiry(c, w, 0, 1000) }
func pexpiretimeCommand(c *Ctx, w *dataCall) { replyExpiry(c, w, 0, 1) }

// replyExpiry replies with the key's expiry time minus after, in units of unit milliseconds. The reply is -1 for a key
// without an expiry, and -2 for a missing key.
func replyExpiry(c *Ctx, w *dataCall, after, unit int64) {
	row, ok := w.Row(c.Args[1])
	switch {
	case !ok:
		c.Out.Int(-2)
	case row.ExpireMS == 0:
		c.Out.Int(-1)
	default:
		left := row.ExpireMS - after
		c.Out.Int(left/unit + bit(unit > 1 && left%unit >= unit/2))
	}
}

// renameGrows returns how many bytes RENAME would add, for the quota check: the zeros that a sparse value stores under
// its new name, and the amount by which that name is longer. The name doesn't count if the new key exists, because
// overwriting that key frees at least as much.
func renameGrows(tx *store.Tx, db int, args [][]byte) (bytes int64, names [][]byte) {
	longer := len(args[2]) - len(args[1])
	if longer <= 0 {
		return 0, nil
	}
	row, ok := tx.Get(tx.DB(db), args[1])
	if !ok {
		return 0, nil
	}
	bytes = datatype.CopyPadding(&row, args[2]) + datatype.TagGrowth(&row, args[1], args[2])
	if absent(tx, db, args[2]) == 0 {
		return bytes, nil
	}
	return bytes + int64(longer), args[2:3]
}

// renamenxGrows is like renameGrows, but RENAMENX adds nothing if the new key exists.
func renamenxGrows(tx *store.Tx, db int, args [][]byte) (bytes int64, names [][]byte) {
	if absent(tx, db, args[2]) == 0 {
		return 0, nil
	}
	return renameGrows(tx, db, args)
}

func renameCommand(c *Ctx, w *dataCall)   { rename(c, w, false) }
func renamenxCommand(c *Ctx, w *dataCall) { rename(c, w, true) }

func rename(c *Ctx, w *dataCall, onlyNew bool) {
	from, to := c.Args[1], c.Args[2]
	if !w.Exists(from) {
		c.fail(errNoSuchKey)
		return
	}
	if onlyNew && w.Exists(to) {
		c.Out.Int(0)
		return
	}
	if string(from) != string(to) {
		if !checkRoomToCopy(c, w, from, to) {
			return
		}
		w.Rename(from, to)
		w.Notify("rename_from", from)
		w.Notify("rename_to", to)
	}
	if onlyNew {
		c.Out.Int(1)
	} else {
		c.Out.OK()
	}
}

// checkRoomToCopy reports whether the disk has room for a key's value under another name, or refuses the command.
func checkRoomToCopy(c *Ctx, w *dataCall, from, to []byte) bool {
	if w.HasRoomToCopy(from, to) {
		return true
	}
	c.Out.refusal = errNoRoomToCopy
	c.fail(errNoRoomToCopy)
	return false
}

// copyOptions parses the options of COPY. code is the error reply, or "".
func copyOptions(args [][]byte, db int) (target int, replace bool, code Error) {
	target = db
	for i := 3; i < len(args); i++ {
		switch {
		case is(args[i], "REPLACE"):
			replace = true
		case is(args[i], "DB") && i+1 < len(args):
			i++
			if target, code = ParseDB(args[i]); code != "" {
				return 0, false, code
			}
		default:
			return 0, false, ErrSyntax
		}
	}
	return target, replace, ""
}

// copyUnsent returns the keys and bytes that COPY would add, for the quota check. Both are 0 if COPY won't copy
// anything.
func copyUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	row, ok := tx.Get(tx.DB(db), args[1])
	target, replace, code := copyOptions(args, db)
	if !ok || code != "" {
		return 0, 0
	}
	_, taken := tx.Get(tx.DB(target), args[2])
	if taken && !replace {
		return 0, 0
	}
	return bit(!taken), int64(len(row.Data)) + int64(row.Bytes) + datatype.CopyPadding(&row, args[2]) + datatype.TagGrowth(&row, args[1], args[2])
}

// copyTarget returns the database that COPY is to write to, if its arguments name one.
func copyTarget(args [][]byte) (db int, ok bool) {
	db, _, code := copyOptions(args, -1)
	return db, code == "" && db >= 0
}

func copyCommand(c *Ctx, w *dataCall) {
	target, replace, code := copyOptions(c.Args, c.Database)
	from, to := c.Args[1], c.Args[2]
	switch {
	case code != "":
		c.fail(code)
		return
	case target == c.Database && string(from) == string(to):
		c.fail(errSameObject)
		return
	}
	db := c.Tx.DB(target)
	there := w.spaceWithHitStats(c).Exists(from)
	if there && !replace {
		_, taken := c.Tx.Get(db, to)
		there = !taken
	}
	if there {
		if !checkRoomToCopy(c, w, from, to) {
			return
		}
		w.Copy(from, db, to)
		w.NotifyInDB(db, "copy_to", to)
	}
	c.Out.Int(bit(there))
}

// moveTarget returns the database that MOVE is to write to.
func moveTarget(args [][]byte) (db int, ok bool) {
	db, code := ParseDB(args[2])
	return db, code == ""
}

func moveCommand(c *Ctx, w *dataCall) {
	target, code := ParseDB(c.Args[2])
	key := c.Args[1]
	switch {
	case code != "":
		c.fail(code)
		return
	case target == c.Database:
		c.fail(errSameObject)
		return
	}
	db := c.Tx.DB(target)
	if _, taken := c.Tx.Get(db, key); taken {
		c.Out.Int(0)
		return
	}
	if !checkRoomToCopy(c, w, key, key) {
		return
	}
	moved := w.Move(key, db)
	if moved {
		w.Notify("move_from", key)
		w.NotifyInDB(db, "move_to", key)
	}
	c.Out.Int(bit(moved))
}
