package jsondoc

import (
	"bytes"
	"math"
	"strconv"
)

// AppendFloat appends a finite number as Redis prints it: with the fewest digits that identify it among the floats of
// bitSize bits (32 or 64), and always with a decimal point or an exponent, as in 3.0, 0.00001, 1e-6 and 1.5e16.
func AppendFloat(dst []byte, f float64, bitSize int) []byte {
	least, limit := 1e-5, 1e16
	if bitSize == 32 {
		least, limit = float64(float32(1e-6)), float64(float32(1e13))
	}
	start := len(dst)
	if abs := math.Abs(f); abs == 0 || least <= abs && abs < limit {
		dst = strconv.AppendFloat(dst, f, 'f', -1, bitSize)
		if bytes.IndexByte(dst[start:], '.') < 0 {
			dst = append(dst, ".0"...)
		}
		return dst
	}
	dst = strconv.AppendFloat(dst, f, 'e', -1, bitSize)
	digits := bytes.LastIndexByte(dst, 'e') + 1
	exponent, _ := strconv.Atoi(string(dst[digits:])) // Go prints a plus sign and leading zeros, and Redis doesn't.
	return strconv.AppendInt(dst[:digits], int64(exponent), 10)
}
