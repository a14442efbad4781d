package chunk

import (
	"encoding/binary"
	"math"
	"slices"
)

// Decode returns the samples of the chunk b, in the memory of buffer if that is large enough. There is at least one sample,
// there are fewer than len(b), and their times ascend strictly. The error is ErrCorrupt.
func Decode(buffer []Sample, b []byte) ([]Sample, error) {
	first, at := binary.Uvarint(b)
	if at <= 0 || first > math.MaxInt64 {
		return nil, ErrCorrupt
	}
	out := slices.Grow(buffer[:0], len(b))[:len(b)]
	d := decoder{power: 1}
	at = d.readValue(b, at)
	out[0] = Sample{int64(first), d.value}
	n, t, step := 1, int64(first), int64(0)
	for ; at < len(b); n++ {
		if op := b[at]; op == opStep {
			var change int64
			change, at = readVarint(b, at+1)
			step += change
		} else if op&^31 == opStep5 {
			step, at = step+int64(op&31)-16, at+1
		}
		if t += step; step <= 0 || t < 0 || at >= len(b) {
			return nil, ErrCorrupt
		}
		if b[at] >= opDigits14 || step > runStepMax || t > runTimeMax {
			at = d.readValue(b, at)
			out[n] = Sample{t, d.value}
			continue
		}
		run := d.readRun(out[n:], b[at:min(len(b), at+runMax)], t, step)
		n, at = n+run-1, at+run
		t, d.value = out[n].Time, out[n].Value
	}
	if at != len(b) {
		return nil, ErrCorrupt
	}
	return out[:n], nil
}

// Within these bounds, the times of a run can't overflow.
const (
	runMax     = 1 << 10
	runStepMax = 1 << 50
	runTimeMax = 1 << 62
)

type decoder struct {
	digits       int64
	power, value float64
}

// readRun decodes the samples of one byte at the start of b, which are the common case, and returns their number.
func (d *decoder) readRun(out []Sample, b []byte, t, step int64) (n int) {
	digits, power, out := d.digits, d.power, out[:len(b)]
	for ; n < len(b) && b[n] < opDigits14; n++ {
		digits += int64(b[n]) - 64
		out[n] = Sample{t, float64(digits) / power}
		t += step
	}
	d.digits = digits
	return n
}

// readValue decodes the value record at b[at:], and returns its end, which is beyond len(b) if the record is malformed.
func (d *decoder) readValue(b []byte, at int) int {
	if at >= len(b) {
		return len(b) + 1
	}
	var change int64
	switch op := b[at]; {
	case op < opDigits14:
		change, at = int64(op)-64, at+1
	case op < opStep5 && at+1 < len(b):
		change, at = int64(op&63)<<8+int64(b[at+1])-8192, at+2
	case op == opDigits:
		change, at = readVarint(b, at+1)
	case op == opScale && at+1 < len(b) && b[at+1] <= ScaleMax:
		d.power = math.Pow10(int(b[at+1]))
		d.digits, at = readVarint(b, at+2)
	case op >= opXOR:
		n, shift := op-opXOR, 0
		if op >= opXOR32 {
			n, shift = op-opXOR32, float32Zero
		}
		var padded [8]byte
		rest := b[at+1:]
		if len(rest) < len(padded) {
			copy(padded[:], rest)
			rest = padded[:]
		}
		xor := binary.LittleEndian.Uint64(rest) & (1<<(8*n) - 1)
		d.value = math.Float64frombits(math.Float64bits(d.value) ^ xor<<shift)
		return at + 1 + int(n)
	default:
		return len(b) + 1
	}
	d.digits += change
	d.value = float64(d.digits) / d.power
	return at
}

// readVarint returns the varint at b[at:] and its end, which is beyond len(b) if the varint is malformed.
func readVarint(b []byte, at int) (v int64, end int) {
	v, n := binary.Varint(b[at:])
	if n <= 0 {
		return 0, len(b) + 1
	}
	return v, at + n
}
