package family

import (
	"crypto/subtle"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// bitOperation is an operation of BITOP.
type bitOperation uint8

const (
	bitAnd bitOperation = iota
	bitOr
	bitXor
	bitNot
	bitOne   // The bits that are set in exactly one source.
	bitDiff  // The bits of the first source that are set in none of the others.
	bitDiff1 // The bits of the other sources that are not set in the first.
	bitAndOr // The bits of the first source that are set in at least one of the others.
)

// bitOperationNames is indexed by bitOperation.
var bitOperationNames = [...]string{"AND", "OR", "XOR", "NOT", "ONE", "DIFF", "DIFF1", "ANDOR"}

// comparesFirstWithOthers reports whether the operation compares the first source with the union of the others.
func (op bitOperation) comparesFirstWithOthers() bool { return op >= bitDiff }

// merge combines a part of a source into the result. repeated is only for bitOne, and collects the bits that have been
// set more than once. Both slices begin at the part's offset.
func (op bitOperation) merge(result, repeated, part []byte) {
	words := binary.NativeEndian
	switch op {
	case bitAnd, bitAndOr:
		for ; len(part) >= 8; result, part = result[8:], part[8:] {
			words.PutUint64(result, words.Uint64(result)&words.Uint64(part))
		}
		for i, b := range part {
			result[i] &= b
		}
	case bitOr, bitNot: // NOT inverts the result at the end.
		for ; len(part) >= 8; result, part = result[8:], part[8:] {
			words.PutUint64(result, words.Uint64(result)|words.Uint64(part))
		}
		for i, b := range part {
			result[i] |= b
		}
	case bitXor:
		subtle.XORBytes(result, result[:len(part)], part)
	case bitDiff:
		for i, b := range part {
			result[i] = b &^ result[i]
		}
	case bitDiff1:
		for i, b := range part {
			result[i] &^= b
		}
	case bitOne:
		for i, b := range part {
			repeated[i] |= result[i] & b
			result[i] = (result[i] | b) &^ repeated[i]
		}
	}
}

// bitResult is the result of a BITOP that is being computed. It is as long as the longest source.
type bitResult struct {
	bits     []byte
	repeated []byte // As long as bits for bitOne, and otherwise empty.
}

// add combines the string at key into the result. A shorter string counts as padded with zeros.
func (r *bitResult) add(w *dataCall, op bitOperation, key []byte, row *store.Row) {
	at := 0
	for part := range w.StringParts(key, row, 0, int64(len(r.bits))) {
		op.merge(r.bits[at:], r.repeated[min(at, len(r.repeated)):], part)
		at += len(part)
	}
	if op == bitAnd || op == bitAndOr || op == bitDiff {
		clear(r.bits[at:])
	}
}

// addAll combines the strings at keys into an empty result. A key that is named many times is read at most twice. addAll
// returns false if it gave up because the client has gone, since other clients may be waiting for the locks.
func (r *bitResult) addAll(c *Ctx, w *dataCall, op bitOperation, keys [][]byte, rows []store.Row) bool {
	uses := make(map[string]int)
	for _, key := range keys {
		uses[string(key)]++
	}
	for i, key := range keys {
		n := uses[string(key)]
		delete(uses, string(key))
		if n == 0 || op == bitXor && n%2 == 0 { // The key was already handled, or cancels itself out.
			continue
		}
		if c.Client.Gone() {
			return false
		}
		if i == 0 {
			r.add(w, bitOr, key, &rows[i])
		} else {
			r.add(w, op, key, &rows[i])
		}
		if op == bitOne && n > 1 {
			r.add(w, op, key, &rows[i])
		}
	}
	return true
}

// parseBitOperation parses the operation of BITOP and checks the number of sources, or replies with an error.
func parseBitOperation(c *Ctx) (op bitOperation, ok bool) {
	i := slices.IndexFunc(bitOperationNames[:], func(name string) bool { return is(c.Args[1], name) })
	switch op = bitOperation(i); {
	case i < 0:
		c.fail(ErrSyntax)
	case op == bitNot && len(c.Args) != 4:
		c.fail("ERR BITOP NOT must be called with a single source key.")
	case op.comparesFirstWithOthers() && len(c.Args) < 5:
		c.Out.Error("ERR BITOP " + bitOperationNames[op] + " must be called with at least two source keys.")
	default:
		return op, true
	}
	return op, false
}

func bitopCommand(c *Ctx, w *dataCall) {
	op, ok := parseBitOperation(c)
	if !ok {
		return
	}
	keys, length := c.Args[3:], 0
	rows, space := allocate[store.Row](c, len(keys)), w.spaceWithHitStats(c)
	for i, key := range keys {
		var err error
		if rows[i], _, err = space.StringRow(key); err != nil {
			c.Fail(err)
			return
		}
		length = max(length, int(datatype.StringLen(&rows[i])))
	}
	if length == 0 {
		w.DeleteKeyAndNotify(c.Args[2])
		c.Out.Int(0)
		return
	}
	extra := length * int(bit(op == bitOne))
	w.Tx.ChargeBuffer(length + extra)
	r := bitResult{bits: make([]byte, length), repeated: make([]byte, extra)}
	if !op.comparesFirstWithOthers() {
		ok = r.addAll(c, w, op, keys, rows)
	} else if ok = r.addAll(c, w, bitOr, keys[1:], rows[1:]); ok {
		r.add(w, op, keys[0], &rows[0])
	}
	if !ok {
		c.Fail(errGone)
		return
	}
	if op == bitNot {
		for i := range r.bits {
			r.bits[i] = ^r.bits[i]
		}
	}
	w.set(c.Args[2], r.bits)
	c.Out.Int(int64(length))
}
func bitopUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	for _, key := range args[3:] {
		row, _ := tx.Get(tx.DB(db), key)
		bytes = max(bytes, datatype.StringLen(&row))
	}
	return 0, bytes
}
