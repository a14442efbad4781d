package family

import (
	"bytes"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
)

func (r *Reply) sample(x chunk.Sample) {
	r.Array(2)
	r.Int(x.Time)
	r.sampleValue(x.Value)
}

// sampleValue writes a number as RedisTimeSeries does: a simple string in RESP2, and a double in RESP3.
func (r *Reply) sampleValue(v float64) {
	switch {
	case !r.ensureRoom(0):
	case r.proto >= 3:
		r.buf = append(appendShortestDouble(append(r.buf, ','), v), '\r', '\n')
	default:
		r.buf = append(appendSampleText(append(r.buf, '+'), v), '\r', '\n')
	}
}

// appendSampleText appends a value in the notation of RESP2, such as 21.5, 5E-1 or 1E16.
func appendSampleText(dst []byte, v float64) []byte {
	switch size := math.Abs(v); {
	case size >= 1 && size < 1<<52 || v == 0 || math.IsNaN(v):
		return strconv.AppendFloat(dst, v, 'f', -1, 64)
	case math.IsInf(v, 0):
		return append(dst, "-Infinity"[bit(v > 0):]...)
	}
	mantissa, decimals, exponent := appendMantissa(dst, v)
	if exponent == decimals {
		return strconv.AppendFloat(dst, v, 'f', -1, 64)
	}
	return strconv.AppendInt(append(mantissa, 'E'), int64(exponent), 10)
}

// appendShortestDouble appends a double in the notation that Redis has had since 7.2.
func appendShortestDouble(dst []byte, v float64) []byte {
	switch size := math.Abs(v); {
	case v == 0 || math.IsNaN(v) || math.IsInf(v, 0):
		return AppendDouble(dst, v)
	case size <= 1<<62 && v == math.Trunc(v):
		return strconv.AppendInt(dst, int64(v), 10)
	case size >= 1e-3 && size < 1e4:
		return strconv.AppendFloat(dst, v, 'f', -1, 64)
	}
	mantissa, decimals, exponent := appendMantissa(dst, v)
	if lastDigit := exponent - decimals; lastDigit >= -6 && lastDigit <= 7 {
		return strconv.AppendFloat(dst, v, 'f', -1, 64)
	}
	return strconv.AppendInt(append(mantissa, "e+"[:1+bit(exponent > 0)]...), int64(exponent), 10)
}

// appendMantissa appends the shortest mantissa of a finite number, and also returns its digits after the point and its exponent.
func appendMantissa(dst []byte, v float64) (_ []byte, decimals, exponent int) {
	all := strconv.AppendFloat(dst, v, 'e', -1, 64)
	e := bytes.LastIndexByte(all, 'e')
	_, fraction, _ := bytes.Cut(all[len(dst):e], []byte("."))
	exponent, _ = strconv.Atoi(string(all[e+1:])) // AppendFloat has written it.
	return all[:e], len(fraction), exponent
}

// seriesLabels writes labels. A nil value is written as null.
func (r *Reply) seriesLabels(labels []timeseries.Label) {
	r.writeHeader(entriesKind(r), len(labels))
	for _, l := range labels {
		if r.proto < 3 {
			r.Array(2)
		}
		r.Bulk(l.Name)
		r.bulkOrNull(l.Value, l.Value != nil)
	}
}
