package datatype

import (
	"encoding/binary"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// A HyperLogLog is a string in Redis' layout (hyperloglog.c of Redis 7.0), byte for byte:
//
//	"HYLL" | encoding: 0 dense, 1 sparse | 3 bytes of 0 | 8 bytes little endian: the last count, its highest bit set when it no longer holds
//	dense: 16,384 registers of 6 bits, the lowest bits first
//	sparse: runs of registers; 00xxxxxx: x+1 zeros, 01xxxxxx yyyyyyyy: xy+1 zeros, 1vvvvvxx: x+1 times v+1
const (
	hllHeader     = 16
	hllRegisters  = 1 << hllIndexBits
	hllIndexBits  = 14
	hllHashBits   = 64 - hllIndexBits // The bits of the hash whose zeros a register counts.
	hllWidth      = 6                 // bits of a dense register
	hllValueMax   = 1<<hllWidth - 1
	hllMagic      = "HYLL"
	hllEncodingAt = 4
	hllCountAt    = 8
	hllDense      = 0
	hllSparse     = 1

	// HLLDenseBytes is the length of a dense HyperLogLog. No HyperLogLog that Atoll creates is longer.
	HLLDenseBytes = hllHeader + hllRegisters*hllWidth/8
	// HLLSparseBytes is the maximum size of the sparse encoding, the default of Redis' hll-sparse-max-bytes.
	HLLSparseBytes = 3000
)

// HLL is a HyperLogLog. Only an HLL that was opened by EditHLL may be modified.
type HLL struct{ b []byte }

// HLLRegisters holds one register per byte. It is the target for merging HyperLogLogs.
type HLLRegisters [hllRegisters]byte

// HLL returns the HyperLogLog at key, valid until the key is written. It returns ErrNotHLL if the key holds any other
// string.
func (s Space) HLL(key []byte) (h HLL, ok bool, err error) {
	value, _, ok, err := s.hllBytes(key)
	store.WorkBudget(s.Tx).Spend(work.Compute(hllRegisters))
	return HLL{value}, ok, err
}

// hllBytes returns the string at key and its row, if it is a HyperLogLog. For a long string it checks the header before
// it reads the rest.
func (s Space) hllBytes(key []byte) (value []byte, row store.Row, ok bool, err error) {
	row, ok, err = s.StringRow(key)
	if !ok || err != nil {
		return nil, row, false, err
	}
	value = row.Data
	if row.Spread {
		for part := range s.StringParts(key, &row, 0, hllHeader) {
			value = append(value, part...)
		}
	}
	if !isHLL(value, StringLen(&row)) {
		return nil, row, false, ErrNotHLL
	}
	if row.Spread {
		value = s.joinPieces(key, &row)
	}
	return value, row, true, nil
}

// HLLEdit is a HyperLogLog that is being changed.
type HLLEdit struct {
	Space
	HLL
	key    []byte
	expire int64
	Made   bool // The key didn't exist.
}

// EditHLL returns a copy of the HyperLogLog at key, an empty one when nothing is there.
func (s Space) EditHLL(key []byte) (HLLEdit, error) {
	value, row, there, err := s.hllBytes(key)
	if err != nil {
		return HLLEdit{}, err
	}
	e := HLLEdit{Space: s, key: key, expire: row.ExpireMS, Made: !there}
	s.Tx.ChargeBuffer(len(value))
	e.b = append(s.Buf.edit[:0], value...)
	if e.Made {
		e.b = appendEmptyHLL(e.b)
	}
	return e, nil
}

// Save writes the HyperLogLog back to its key, which keeps its expiry.
func (e *HLLEdit) Save() {
	e.Buf.edit = e.b
	e.SetString(e.key, e.b, e.expire)
}

// AddToDenseHLL adds elements to the HyperLogLog at key without copying it, and reports whether that changed a register. ok is
// false, and nothing is done, unless the key holds a dense HyperLogLog in one row.
func (s Space) AddToDenseHLL(key []byte, elements [][]byte) (changed, ok bool) {
	row, _, _ := s.StringRow(key)
	h := HLL{row.Data}
	if !isHLL(h.b, int64(len(h.b))) || !h.Dense() {
		return false, false
	}
	for _, element := range elements {
		register, zeros := hllPlace(element)
		if !changed && h.denseAt(register) < zeros {
			h.b, changed = s.Tx.EditData(s.DB, key, 0), true
			h.InvalidateCachedCount()
		}
		h.setDense(register, zeros)
	}
	return changed, true
}

func appendEmptyHLL(dst []byte) []byte {
	dst = append(dst, hllMagic...)
	dst = append(dst, hllSparse, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	return appendRun(dst, 0, hllRegisters)
}

// HLLGrowth returns the most bytes by which adding elements can grow a HyperLogLog's row.
func HLLGrowth(row store.Row) int64 { return int64(max(0, HLLDenseBytes-len(row.Data))) }

// isHLL reports whether a string with the given first bytes and total length is a HyperLogLog.
func isHLL(head []byte, length int64) bool {
	return len(head) >= hllHeader && string(head[:len(hllMagic)]) == hllMagic &&
		(head[hllEncodingAt] == hllSparse || head[hllEncodingAt] == hllDense && length == HLLDenseBytes)
}

// Dense reports whether h uses the dense encoding.
func (h *HLL) Dense() bool { return h.b[hllEncodingAt] == hllDense }

// CachedCount returns the cached cardinality, and whether it is still valid.
func (h *HLL) CachedCount() (uint64, bool) {
	n := binary.LittleEndian.Uint64(h.b[hllCountAt:])
	return n, n>>63 == 0
}

// SetCachedCount caches the cardinality.
func (h *HLL) SetCachedCount(n uint64) { binary.LittleEndian.PutUint64(h.b[hllCountAt:], n) }

// InvalidateCachedCount marks the cached cardinality as stale.
func (h *HLL) InvalidateCachedCount() { h.b[hllHeader-1] |= 1 << 7 }

// Add puts in an element, and reports whether that changed a register.
func (h *HLL) Add(element []byte) (bool, error) {
	register, zeros := hllPlace(element)
	return h.set(register, zeros)
}

// set raises a register to at least value, and reports whether the register changed.
func (h *HLL) set(register int, value byte) (bool, error) {
	if h.Dense() {
		return h.setDense(register, value), nil
	}
	return h.setSparse(register, value)
}

func (h *HLL) denseAt(register int) byte {
	at, shift := hllHeader+register*hllWidth/8, register*hllWidth%8
	v := uint(h.b[at]) >> shift
	if at+1 < len(h.b) {
		v |= uint(h.b[at+1]) << (8 - shift)
	}
	return byte(v & hllValueMax)
}

func (h *HLL) setDense(register int, value byte) bool {
	if h.denseAt(register) >= value {
		return false
	}
	at, shift := hllHeader+register*hllWidth/8, register*hllWidth%8
	mask, v := uint(hllValueMax)<<shift, uint(value)<<shift
	h.b[at] = h.b[at]&^byte(mask) | byte(v)
	if mask>>8 != 0 {
		h.b[at+1] = h.b[at+1]&^byte(mask>>8) | byte(v>>8)
	}
	return true
}

// ToDense converts h to the dense encoding, and reports whether h was sparse.
func (h *HLL) ToDense() (bool, error) {
	if h.Dense() {
		return false, nil
	}
	var all HLLRegisters
	if err := h.MergeInto(&all); err != nil {
		return false, err
	}
	h.b = append(h.b[:hllHeader], make([]byte, HLLDenseBytes-hllHeader)...)
	h.b[hllEncodingAt] = hllDense
	for i, v := range all {
		if v != 0 {
			h.setDense(i, v)
		}
	}
	return true, nil
}

// MergeInto raises each register of into to at least the value that it has in h. It returns ErrHLLCorrupt if h has the
// wrong number of registers.
func (h *HLL) MergeInto(into *HLLRegisters) error {
	if h.Dense() {
		for i := range into {
			into[i] = max(into[i], h.denseAt(i))
		}
		return nil
	}
	i := 0
	for at := hllHeader; at < len(h.b); {
		r := h.runAt(at)
		if i+r.length > hllRegisters {
			return ErrHLLCorrupt
		}
		if r.value != 0 {
			for j := i; j < i+r.length; j++ {
				into[j] = max(into[j], r.value)
			}
		}
		i, at = i+r.length, at+r.size
	}
	if i != hllRegisters {
		return ErrHLLCorrupt
	}
	return nil
}

// MergeFrom raises each register of h to at least that of to, as PFMERGE does. Registers that can't be set because the
// sparse encoding is corrupt are skipped.
func (h *HLL) MergeFrom(to *HLLRegisters) {
	for i, v := range to {
		if v != 0 {
			_, _ = h.set(i, v)
		}
	}
}

// Count estimates how many elements were put in.
func (h *HLL) Count() (uint64, error) {
	var histogram [hllValueMax + 1]int
	if h.Dense() {
		for i := range hllRegisters {
			histogram[h.denseAt(i)]++
		}
		return hllEstimate(&histogram), nil
	}
	n := 0
	for at := hllHeader; at < len(h.b) && n <= hllRegisters; {
		r := h.runAt(at)
		histogram[r.value] += r.length
		n, at = n+r.length, at+r.size
	}
	if n != hllRegisters {
		return 0, ErrHLLCorrupt
	}
	return hllEstimate(&histogram), nil
}

// Count estimates the cardinality of the union of the merged HyperLogLogs.
func (r *HLLRegisters) Count() uint64 {
	var histogram [hllValueMax + 1]int
	for _, v := range r {
		histogram[v]++
	}
	return hllEstimate(&histogram)
}

// EachRunText calls fn with the text of PFDEBUG DECODE for the runs of the sparse form, until it returns false.
func (h *HLL) EachRunText(fn func(text string) bool) {
	for at := hllHeader; at < len(h.b); {
		r := h.runAt(at)
		text := "zZ"[r.size-1:r.size] + ":" + strconv.Itoa(r.length)
		if r.value != 0 {
			text = "v:" + strconv.Itoa(int(r.value)) + "," + strconv.Itoa(r.length)
		}
		if !fn(text) {
			return
		}
		at += r.size
	}
}

// MergeFrom is like HLL.MergeFrom, but skips the registers that are high enough. Setting one in the sparse encoding takes a pass over it.
func (e *HLLEdit) MergeFrom(to *HLLRegisters) {
	var own HLLRegisters
	if e.Dense() || e.MergeInto(&own) != nil {
		e.HLL.MergeFrom(to)
		return
	}
	for i, v := range to {
		if v > own[i] {
			store.WorkBudget(e.Tx).Spend(work.Compute(len(e.b)))
			_, _ = e.set(i, v) // MergeInto has validated the encoding.
		}
	}
}
