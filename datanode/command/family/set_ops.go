package family

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func setOperationSpecs() []Spec {
	return []Spec{
		{Name: "sdiff", Arity: -2, Flags: flagsRead, Keys: At("1..-1 RO access"), Since: "1.0.0", Summary: "Lists the members of the first set that are in none of the others.", Run: onData(sdiffCommand)},
		{Name: "sdiffstore", Arity: -3, Flags: flagsGrow, Keys: At("1 OW update; 2..-1 RO access"), Since: "1.0.0", Summary: "Stores what SDIFF would return.", Run: onData(sdiffstoreCommand), Unsent: storeFirst, CountsKeys: true},
		{Name: "sinter", Arity: -2, Flags: flagsRead, Keys: At("1..-1 RO access"), Since: "1.0.0", Summary: "Lists the members that all sets have.", Run: onData(sinterCommand)},
		{Name: "sintercard", Arity: -3, Flags: flagsRead, Keys: At("1# RO access"), Since: "7.0.0", Summary: "Counts the members that all sets have, optionally up to a limit.", Run: onData(sintercardCommand)},
		{Name: "sinterstore", Arity: -3, Flags: flagsGrow, Keys: At("1 RW update; 2..-1 RO access"), Since: "1.0.0", Summary: "Stores what SINTER would return.", Run: onData(sinterstoreCommand), Unsent: storeSmallest, CountsKeys: true},
		{Name: "sunion", Arity: -2, Flags: flagsRead, Keys: At("1..-1 RO access"), Since: "1.0.0", Summary: "Lists the members that any of the sets has.", Run: onData(sunionCommand)},
		{Name: "sunionstore", Arity: -3, Flags: flagsGrow, Keys: At("1 OW update; 2..-1 RO access"), Since: "1.0.0", Summary: "Stores what SUNION would return.", Run: onData(sunionstoreCommand), Unsent: storeAll, CountsKeys: true},
	}
}

// setOperation calls fn for each member of the result of an operation on sets, until fn returns false.
type setOperation func(sets []datatype.Set, fn func(member []byte) bool)

// intersect iterates over the smallest set, and finds each member in the other sets.
func intersect(sets []datatype.Set, fn func(member []byte) bool) {
	slices.SortStableFunc(sets, func(a, b datatype.Set) int { return cmp.Compare(a.Len(), b.Len()) })
	filterFirstSet(sets, true, fn)
}

// filterFirstSet calls fn for the members of the first set that are in all other sets or, if inOthers is false, in none of them.
func filterFirstSet(sets []datatype.Set, inOthers bool, fn func(member []byte) bool) {
	sources := make([]datatype.Members, len(sets))
	for i := range sets {
		sources[i] = sets[i].MergeInput()
	}
	join := datatype.NewJoin(sources)
	join.Each(func(member []byte, _ float64) bool {
		for i := 1; i < len(sets); i++ {
			if _, found := join.Find(i); found != inOthers {
				return true
			}
		}
		return fn(member)
	})
}

// unionFew is the total number of members up to which a union preserves their order, as Redis does. That requires
// remembering the members seen.
const unionFew = 4 << 10

// union calls fn once for each distinct member of the sets.
func union(sets []datatype.Set, fn func(member []byte) bool) {
	all, sources := int64(0), make([]datatype.Members, len(sets))
	for i := range sets {
		all += sets[i].Len()
		sources[i] = sets[i].MergeInput()
	}
	if len(sets) > 1 && all > unionFew {
		var last []byte
		datatype.Merge(sources, func(_ int, member []byte, _ float64) bool {
			if last != nil && string(last) == string(member) {
				return true
			}
			last = append(last[:0], member...)
			return fn(member)
		})
		return
	}
	seen, more := map[string]struct{}{}, true
	for i := 0; i < len(sets) && more; i++ {
		sets[i].Each(func(member []byte) bool {
			if _, ok := seen[string(member)]; !ok {
				if len(sets) > 1 {
					sets[i].Tx.ChargeWorking(len(member) + mapEntryBytes)
					seen[string(member)] = struct{}{}
				}
				more = fn(member)
			}
			return more
		})
	}
}

func difference(sets []datatype.Set, fn func(member []byte) bool) { filterFirstSet(sets, false, fn) }

func sinterCommand(c *Ctx, w *dataCall) { replySets(c, w, intersect) }
func sunionCommand(c *Ctx, w *dataCall) { replySets(c, w, union) }
func sdiffCommand(c *Ctx, w *dataCall)  { replySets(c, w, difference) }

func replySets(c *Ctx, w *dataCall, operation setOperation) {
	sets, ok := openSets(c, w, c.Args[1:])
	if !ok {
		return
	}
	result := func(fn func(member []byte) bool) { operation(sets, fn) }
	datatype.InSetOrder(result, func(member []byte) bool { return c.collectForReply(w, member) })
	c.Out.Set(w.found.len())
	c.Out.bulkStrings(&w.found)
}

func sinterstoreCommand(c *Ctx, w *dataCall) { storeSets(c, w, intersect, "sinterstore") }
func sunionstoreCommand(c *Ctx, w *dataCall) { storeSets(c, w, union, "sunionstore") }
func sdiffstoreCommand(c *Ctx, w *dataCall)  { storeSets(c, w, difference, "sdiffstore") }

// storeSets writes the result's members as the operation produces them. The destination may be one of the sources, so
// it is replaced only at the end.
func storeSets(c *Ctx, w *dataCall, operation setOperation, event string) {
	sets, ok := openSets(c, w, c.Args[2:])
	if !ok {
		return
	}
	target := w.NewSet(c.Args[1])
	operation(sets, func(member []byte) bool {
		target.AddNew(member)
		return true
	})
	if !w.clearDestOrReplyZero(c, c.Args[1], target.Len()) {
		return
	}
	target.SaveAndNotify(event)
	c.Out.Int(target.Len())
}

// clearDestOrReplyZero removes the old value of a destination key, to make way for a result of n elements. If n is 0, it deletes
// the key, replies 0 and returns false.
func (w *dataCall) clearDestOrReplyZero(c *Ctx, key []byte, n int64) bool {
	if n == 0 {
		w.DeleteKeyAndNotify(key)
		c.Out.Int(0)
		return false
	}
	w.DeleteForOverwrite(key)
	return true
}

// storeAll and the next two functions estimate, for the quota check, how much SUNIONSTORE, SINTERSTORE and SDIFFSTORE
// add. The upper bounds are the size of all sources, of the smallest source, and of the first source. One new key is
// counted if the destination doesn't exist.
func storeAll(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	for _, key := range args[2:] {
		bytes += storedBytes(tx, db, key)
	}
	return absent(tx, db, args[1]), bytes
}

func storeSmallest(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	bytes = storedBytes(tx, db, args[2])
	for _, key := range args[3:] {
		bytes = min(bytes, storedBytes(tx, db, key))
	}
	return absent(tx, db, args[1]), bytes
}

func storeFirst(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	return absent(tx, db, args[1]), storedBytes(tx, db, args[2])
}

func storedBytes(tx *store.Tx, db int, key []byte) int64 {
	row, _ := tx.Get(tx.DB(db), key)
	return sourceBytes(&row)
}

// sourceBytes returns the bytes that the elements of a value take in a stored result, which may be spread.
func sourceBytes(row *store.Row) int64 {
	return int64(len(row.Data)) + int64(row.Bytes) + datatype.DefaultLimits.SpreadGrowth(row)
}

func absent(tx *store.Tx, db int, key []byte) int64 {
	_, ok := tx.Get(tx.DB(db), key)
	return bit(!ok)
}

func sintercardCommand(c *Ctx, w *dataCall) {
	n, ok := c.parseIntAtLeast(1, 1, errNumKeys)
	if !ok {
		return
	}
	if n > int64(len(c.Args)-2) {
		c.fail("ERR Number of keys can't be greater than number of args")
		return
	}
	limit := int64(0)
	for rest := c.Args[2+n:]; len(rest) > 0; rest = rest[2:] {
		if len(rest) == 1 || !is(rest[0], "LIMIT") {
			c.fail(ErrSyntax)
			return
		}
		if limit, ok = datatype.ParseInt(rest[1]); !ok || limit < 0 {
			c.fail(errLimitNegative)
			return
		}
	}
	sets, ok := openSets(c, w, c.Args[2:2+n])
	if !ok {
		return
	}
	found := int64(0)
	intersect(sets, func([]byte) bool {
		found++
		return found != limit
	})
	c.Out.Int(found)
}
