package family

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func hllSpecs() []Spec {
	return []Spec{
		{Name: "pfadd", Arity: -2, Flags: flagsGrowFast, Keys: At("1 RW insert"), Since: "2.8.9", Summary: "Adds elements to a HyperLogLog, and reports whether it changed.", Run: onData(pfaddCommand), Unsent: pfaddUnsent},
		{Name: "pfcount", Arity: -2, Flags: flagsRead | FlagNotes, Keys: At("1..-1 RW access"), Since: "2.8.9", Summary: "Estimates the number of distinct elements across one or more HyperLogLogs.", Run: onData(pfcountCommand)},
		{Name: "pfdebug", Arity: 3, Flags: flagsGrow | FlagAdmin, Keys: At("2 RW access"), Since: "2.8.9", Summary: "Shows the internal representation of a HyperLogLog, for tests.", Run: onData(pfdebugCommand), Unsent: pfdebugUnsent},
		{Name: "pfmerge", Arity: -2, Flags: flagsGrow, Keys: At("1 RW access insert; 2..-1 RO access"), Since: "2.8.9", Summary: "Merges HyperLogLogs into one.", Run: onData(pfmergeCommand), Unsent: pfmergeUnsent, CountsKeys: true},
		{Name: "pfselftest", Arity: 1, Flags: FlagAdmin | FlagUninterruptible, Since: "2.8.9", Summary: "Tests the arithmetic of HyperLogLogs on this node.", Run: pfselftestCommand},
	}
}

// pfaddUnsent returns how much a HyperLogLog can grow, for the quota check. A HyperLogLog never exceeds the size of its
// dense encoding, however many elements are added.
func pfaddUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	row, _ := tx.Get(tx.DB(db), args[1])
	return 0, datatype.HLLGrowth(row)
}

func pfdebugUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	row, ok := tx.Get(tx.DB(db), args[2])
	if !ok {
		return 0, 0
	}
	return 0, datatype.HLLGrowth(row)
}

func pfmergeUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	row, there := tx.Get(tx.DB(db), args[1])
	return bit(!there), datatype.HLLGrowth(row)
}

func pfaddCommand(c *Ctx, w *dataCall) {
	changed, err := addToHLL(w, c.Args[1], c.Args[2:])
	if changed {
		w.Notify("pfadd", c.Args[1])
	}
	c.replyInt(bit(changed), err)
}

func addToHLL(w *dataCall, key []byte, elements [][]byte) (changed bool, err error) {
	if changed, ok := w.AddToDenseHLL(key, elements); ok {
		return changed, nil
	}
	h, err := w.EditHLL(key)
	if err != nil {
		return false, err
	}
	changed = h.Made
	for _, element := range elements {
		higher, err := h.Add(element)
		if err != nil {
			return false, err
		}
		changed = changed || higher
	}
	if changed {
		h.InvalidateCachedCount()
		h.Save()
	}
	return changed, nil
}

// pfcountCommand implements PFCOUNT. Like Redis, it caches the count of a single key in the HyperLogLog's header. It
// skips that if the call isn't allowed to write.
func pfcountCommand(c *Ctx, w *dataCall) {
	if len(c.Args) > 2 {
		var merged datatype.HLLRegisters
		if mergeHLLs(c, w.Space, &merged) {
			c.Out.Int(int64(merged.Count()))
		}
		return
	}
	h, ok, err := w.HLL(c.Args[1])
	if err != nil || !ok {
		c.replyInt(0, err)
		return
	}
	n, ok := h.CachedCount()
	if !ok {
		if n, err = h.Count(); err == nil && c.Flags&FlagWrite != 0 {
			cacheCount(w, c.Args[1], n)
		}
	}
	c.replyInt(int64(n), err)
}

func cacheCount(w *dataCall, key []byte, n uint64) {
	if h, err := w.spaceWithoutHitStats().EditHLL(key); err == nil {
		h.SetCachedCount(n)
		h.Save()
	}
}

// mergeHLLs merges the command's keys, or replies with an error.
func mergeHLLs(c *Ctx, space datatype.Space, into *datatype.HLLRegisters) bool {
	for _, key := range c.Args[1:] {
		h, ok, err := space.HLL(key)
		if ok {
			err = h.MergeInto(into)
		}
		if err != nil {
			c.Fail(err)
			return false
		}
	}
	return true
}

func pfmergeCommand(c *Ctx, w *dataCall) {
	var merged datatype.HLLRegisters
	if !mergeHLLs(c, w.spaceWithHitStats(c), &merged) {
		return
	}
	dense := false
	for _, key := range c.Args[1:] {
		h, ok, _ := w.HLL(key)
		dense = dense || ok && h.Dense()
	}
	h, err := w.EditHLL(c.Args[1])
	if err == nil && dense {
		_, err = h.ToDense()
	}
	if err != nil {
		c.Fail(err)
		return
	}
	h.MergeFrom(&merged)
	h.InvalidateCachedCount()
	h.Save()
	w.Notify("pfadd", c.Args[1])
	c.Out.OK()
}

func pfdebugCommand(c *Ctx, w *dataCall) {
	h, err := w.EditHLL(c.Args[2])
	switch {
	case err == nil && h.Made:
		c.fail("ERR The specified key does not exist")
	case err != nil:
		c.Fail(err)
	case is(c.Args[1], "GETREG"):
		replyRegisters(c, &h)
	case is(c.Args[1], "DECODE"):
		decodeHLL(c, &h)
	case is(c.Args[1], "ENCODING"):
		c.Out.SimpleString(map[bool]string{true: "dense", false: "sparse"}[h.Dense()])
	case is(c.Args[1], "TODENSE"):
		changed, err := h.ToDense()
		if changed {
			h.Save()
		}
		c.replyInt(bit(changed), err)
	default:
		c.Out.Error("ERR Unknown PFDEBUG subcommand '" + string(c.Args[1]) + "'")
	}
}

// replyRegisters replies with all registers, and converts the HyperLogLog to the dense encoding, as Redis does.
func replyRegisters(c *Ctx, h *datatype.HLLEdit) {
	var registers datatype.HLLRegisters
	if err := h.MergeInto(&registers); err != nil {
		c.Fail(err)
		return
	}
	if changed, _ := h.ToDense(); changed {
		h.Save()
	}
	c.Out.Array(len(registers))
	for _, v := range registers {
		c.Out.Int(int64(v))
	}
}

func decodeHLL(c *Ctx, h *datatype.HLLEdit) {
	if h.Dense() {
		c.fail("ERR HLL encoding is not sparse")
		return
	}
	var text []byte
	h.EachRunText(func(run string) bool {
		text = append(append(text, run...), ' ')
		return c.Out.ensureRoom(len(text))
	})
	c.Out.BulkString(strings.TrimSuffix(string(text), " "))
}

// pfselftestCommand checks the packed registers against a plain array, and the estimates against the true counts. It is
// deterministic, and takes about ten milliseconds.
func pfselftestCommand(c *Ctx) {
	random := rand.New(rand.NewPCG(1, 2))
	if err := datatype.TestHLL(random.Uint64); err != nil {
		c.Out.Error(fmt.Sprintf("TESTFAILED %v", err))
		return
	}
	c.Out.OK()
}
