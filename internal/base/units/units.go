// Package units parses and formats the sizes, counts, durations and times that people type and read. The command line
// and the console share it.
package units

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// sizeUnits are the units that a size may have, as powers of two.
var sizeUnits = []struct {
	Name  string
	shift int
}{{"KiB", 10}, {"MiB", 20}, {"GiB", 30}, {"TiB", 40}}

// ParseSize parses a number of bytes with an optional binary unit: 1000, 512MiB, 1.5 GiB, 1Gi. Units such as GB are
// rejected as ambiguous: they mean 1000^3 in some programs, and 1024^3 in others such as Redis.
func ParseSize(s string) (int64, error) {
	bad := func() (int64, error) {
		return 0, fmt.Errorf("%q is not a size, such as 1000, 512MiB or 10GiB%s", s, sizeHint(s))
	}
	number, unit := splitUnit(s)
	if unit == "" || strings.EqualFold(unit, "B") {
		n, err := strconv.ParseInt(number, 10, 64)
		if err != nil || n < 0 {
			return bad()
		}
		return n, nil
	}
	for _, u := range sizeUnits {
		if !strings.EqualFold(unit, u.Name) && !strings.EqualFold(unit, u.Name[:2]) {
			continue
		}
		if n, err := strconv.ParseInt(number, 10, 64); err == nil && n >= 0 && n <= math.MaxInt64>>u.shift {
			return n << u.shift, nil
		}
		if whole, part, point := strings.Cut(number, "."); !point || !digits(whole) || !digits(part) {
			return bad()
		}
		f, err := strconv.ParseFloat(number, 64)
		if f = math.Ldexp(f, u.shift); err != nil || f >= math.MaxInt64 {
			return bad()
		}
		return int64(f), nil
	}
	return bad()
}

// sizeHint suggests the binary unit for a size with an ambiguous unit, such as 1GiB for 1GB.
func sizeHint(s string) string {
	number, unit := splitUnit(s)
	if len(unit) == 0 || len(unit) > 2 || !digits(strings.ReplaceAll(number, ".", "")) {
		return ""
	}
	for _, u := range sizeUnits {
		if strings.EqualFold(unit, u.Name[:1]) || strings.EqualFold(unit, u.Name[:1]+"B") {
			return fmt.Sprintf("; did you mean %s%s?", number, u.Name)
		}
	}
	return ""
}

// countUnits are the suffixes of a count, each 1000 times the one before.
const countUnits = "kMGT"

// ParseCount reads a whole number with an optional decimal suffix: 1000, 1_000, 100k, 1.5M. The units of ParseSize are accepted too.
func ParseCount(s string) (int64, error) {
	number, unit := splitUnit(s)
	if len(unit) == 1 {
		if i := strings.Index(strings.ToLower(countUnits), strings.ToLower(unit)); i >= 0 {
			whole, fraction, point := strings.Cut(number, ".")
			if zeros := 3*(i+1) - len(fraction); zeros >= 0 && digits(whole) && (!point || digits(fraction)) {
				number, unit = whole+fraction+strings.Repeat("0", zeros), ""
			}
		}
	}
	if n, err := strconv.ParseInt(number, 10, 64); err == nil && unit == "" {
		return n, nil
	}
	if n, err := ParseSize(s); err == nil {
		return n, nil
	}
	return 0, fmt.Errorf("%q is not a number, such as 1000, 100k or 1.5M", s)
}

// splitUnit splits s into a number, without digit-grouping underscores, and the unit that follows it.
func splitUnit(s string) (number, unit string) {
	s = strings.TrimSpace(s)
	end := strings.LastIndexAny(s, "0123456789.") + 1
	return strings.ReplaceAll(strings.TrimSpace(s[:end]), "_", ""), strings.TrimSpace(s[end:])
}

func digits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// ParseDuration parses a Go duration with an optional leading number of days: 250ms, 1h30m, 30d, 1d12h.
func ParseDuration(s string) (time.Duration, error) {
	text := strings.Join(strings.Fields(s), "")
	rest, total := text, time.Duration(0)
	if days, after, ok := strings.Cut(text, "d"); ok {
		n, err := strconv.ParseInt(days, 10, 64)
		if err != nil || n < 0 || n > int64(math.MaxInt64/(24*time.Hour)) {
			return 0, durationError(s)
		}
		rest, total = after, time.Duration(n)*24*time.Hour
	}
	if rest == "" && text != "" {
		return total, nil
	}
	d, err := time.ParseDuration(rest)
	if err != nil || total > 0 && (d < 0 || total+d < total) {
		return 0, durationError(s)
	}
	return total + d, nil
}

// FormatDuration writes a duration for ParseDuration, without units that are zero: 90d, 1h30m, 250ms.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d > day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	text := d.String()
	for _, zero := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, zero) {
			text = text[:len(text)-2]
		}
	}
	return text
}

func durationError(s string) error {
	hint := ""
	if number := strings.TrimSpace(s); digits(number) {
		hint = fmt.Sprintf("; did you mean %ss?", number)
	}
	return fmt.Errorf("%q is not a duration, such as 250ms, 10s, 1h30m or 30d%s", s, hint)
}

// FormatSize writes a size with the largest unit that divides it.
func FormatSize(n int64) string {
	units := []string{"", "KiB", "MiB", "GiB", "TiB"}
	i := 0
	for n != 0 && n%1024 == 0 && i < len(units)-1 {
		n, i = n/1024, i+1
	}
	return fmt.Sprintf("%d%s", n, units[i])
}

// RoundSize rounds a size to three significant digits, in a form that ParseSize accepts: 512B, 1.5KiB, 12.3MiB, 800GiB.
func RoundSize(n uint64) string {
	value, unit := float64(n), "B"
	for _, u := range sizeUnits {
		if value < 1023.5 {
			break
		}
		value, unit = value/1024, u.Name
	}
	return ThreeDigits(value) + unit
}

// ThreeDigits formats a number with as many decimals as make three digits, without trailing zeros.
func ThreeDigits(value float64) string {
	decimals := 0
	switch {
	case value < 10:
		decimals = 2
	case value < 100:
		decimals = 1
	}
	scale := math.Pow10(decimals)
	return strconv.FormatFloat(math.Round(value*scale)/scale, 'f', -1, 64)
}

// RoundCount rounds a count to three significant digits: 999, 12.3k, 1.5M.
func RoundCount(n uint64) string {
	value, unit := float64(n), ""
	for _, next := range countUnits {
		if value < 999.5 {
			break
		}
		value, unit = value/1000, string(next)
	}
	return ThreeDigits(value) + unit
}
