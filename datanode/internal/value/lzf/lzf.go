// Package lzf implements the compression of strings in RDB (liblzf by Marc Lehmann). It has runs of literals, and back references of up
// to 264 bytes from at most 8,192 bytes back. The output is byte for byte that of Redis, so that DUMP payloads can be
// compared.
package lzf

import (
	"math"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

const (
	literalsMax = 32
	distanceMax = 1 << 13
	copyMax     = 264
	Growth      = copyMax / 3 // The most output bytes per input byte.
	hashBits    = 16
	// inputMax is the length of the longest string in an RDB file.
	inputMax = 512 << 20
	// stepBytes is the uncompressed size of the steps whose work is announced to a budget.
	stepBytes = 16 << 10
	// The work for one uncompressed byte, as a multiple of work.Compute.
	compressCost, decompressCost = 8, 4
)

// table maps the hash of three bytes to the position where they last occurred. It is reused without being cleared:
// positions in earlier inputs are below base.
type table struct {
	places [1 << hashBits]uint32
	base   uint32
}

var tables = sync.Pool{New: func() any { return new(table) }}

// swapPosition records position i, and returns the previous position with the same hash, or -1.
func (t *table) swapPosition(src []byte, i int) int {
	v := uint32(src[i])<<16 | uint32(src[i+1])<<8 | uint32(src[i+2])
	slot := &t.places[(v>>(24-hashBits)-v*5)&(1<<hashBits-1)]
	at := int(*slot) - int(t.base) - 1
	*slot = t.base + uint32(i) + 1
	return max(at, -1)
}

// release returns the table to the pool after an input of n bytes.
func (t *table) release(n int) {
	if int64(t.base)+int64(n)+2*inputMax > math.MaxUint32 {
		*t = table{}
	} else {
		t.base += uint32(n)
	}
	tables.Put(t)
}

// writer writes runs of literals, each preceded by a length byte.
type writer struct {
	b   []byte
	run int // The offset of the current run's length byte.
}

func (w *writer) beginRun() {
	w.run = len(w.b)
	w.b = append(w.b, 0)
}

func (w *writer) writeLiteral(c byte) {
	w.b = append(w.b, c)
	if n := len(w.b) - w.run - 1; n == literalsMax {
		w.b[w.run] = byte(n - 1)
		w.beginRun()
	}
}

// endRun ends the run in progress.
func (w *writer) endRun() {
	if n := len(w.b) - w.run - 1; n > 0 {
		w.b[w.run] = byte(n - 1)
	} else {
		w.b = w.b[:w.run]
	}
}

// matchLength returns the length of the match between two positions whose first three bytes are equal. It copies liblzf's
// behaviour near the end of the input: it compares at least 19 bytes if there are that many, and otherwise stops two
// bytes before the end.
func matchLength(src []byte, at, i int) int {
	const looked = 19
	n, most := 3, min(len(src)-i-2, copyMax)
	if most > looked-3 {
		most = max(most, looked)
	}
	for n < most && src[at+n] == src[i+n] {
		n++
	}
	return n
}

// AppendCompressed appends the compression of src if that takes at most limit bytes. It gives up exactly where liblzf does.
// budget may be nil.
func AppendCompressed(budget *work.Budget, dst, src []byte, limit int) ([]byte, bool) {
	t := tables.Get().(*table)
	defer t.release(len(src))
	start := len(dst)
	w := writer{b: dst}
	w.beginRun()
	i, announced := 0, 0
	for i+2 < len(src) {
		if i >= announced {
			announced = min(i+stepBytes, len(src))
			budget.Spend(work.Compute(compressCost * (announced - i)))
		}
		at := t.swapPosition(src, i)
		// at <= 0 also rejects a match at offset 0, because liblzf never emits one and the output must equal Redis'.
		if at <= 0 || i-at > distanceMax || string(src[at:at+3]) != string(src[i:i+3]) {
			if len(w.b)-start >= limit {
				return w.b[:start], false
			}
			w.writeLiteral(src[i])
			i++
			continue
		}
		n := matchLength(src, at, i)
		w.endRun()
		if len(w.b)-start+4 >= limit {
			return w.b[:start], false
		}
		back := i - at - 1
		if n < 9 {
			w.b = append(w.b, byte((n-2)<<5|back>>8), byte(back))
		} else {
			w.b = append(w.b, byte(7<<5|back>>8), byte(n-9), byte(back))
		}
		w.beginRun()
		if i += n; i+2 < len(src) {
			t.swapPosition(src, i-2)
			t.swapPosition(src, i-1)
		}
	}
	if len(w.b)-start+3 > limit {
		return w.b[:start], false
	}
	for ; i < len(src); i++ {
		w.writeLiteral(src[i])
	}
	w.endRun()
	return w.b, true
}

// AppendDecompressed appends the decompression of src, which must have exactly n bytes. budget may be nil.
func AppendDecompressed(budget *work.Budget, dst, src []byte, n int) ([]byte, bool) {
	start, announced := len(dst), 0
	for len(src) > 0 {
		if done := len(dst) - start; done >= announced {
			announced = min(done+stepBytes, n)
			budget.Spend(work.Compute(decompressCost * (announced - done)))
		}
		control := int(src[0])
		if control < literalsMax {
			if len(src) < control+2 || len(dst)-start+control+1 > n {
				return dst[:start], false
			}
			dst = append(dst, src[1:control+2]...)
			src = src[control+2:]
			continue
		}
		length, at := control>>5+2, 1
		if length == 9 {
			if len(src) < 3 {
				return dst[:start], false
			}
			length += int(src[1])
			at = 2
		}
		if len(src) <= at {
			return dst[:start], false
		}
		from := len(dst) - (control&0x1f<<8 | int(src[at])) - 1
		if from < start || len(dst)-start+length > n {
			return dst[:start], false
		}
		for i := range length { // which may overlap
			dst = append(dst, dst[from+i])
		}
		src = src[at+1:]
	}
	return dst, len(dst)-start == n
}
