package expr

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Times are seconds since 1970 in UTC. Layouts are those of C's strftime and strptime, in the C locale.

// timeBytesMax is the length of a layout or a formatted time. As in Redis, the result for a longer one is null.
const timeBytesMax = 1023

// shorthands expands the directives that stand for several others.
var shorthands = strings.NewReplacer("%%", "%%", "%c", "%a %b %e %H:%M:%S %Y", "%D", "%m/%d/%y", "%x", "%m/%d/%y", "%F", "%Y-%m-%d",
	"%T", "%H:%M:%S", "%X", "%H:%M:%S", "%R", "%H:%M", "%r", "%I:%M:%S %p", "%h", "%b", "%n", "\n", "%t", "\t")

// wordDirectives maps directives to the layouts of package time.
var wordDirectives = map[byte]string{
	'a': "Mon", 'A': "Monday", 'b': "Jan", 'B': "January", 'p': "PM", 'P': "pm", 'z': "-0700", 'Z': "GMT", '%': "%",
}

var numberDirectives = map[byte]struct {
	format    string
	low, high int
	of        func(time.Time) int
}{
	'C': {"%02d", 0, 99, func(t time.Time) int { return t.Year() / 100 }},
	'Y': {"%d", 0, 9999, time.Time.Year},
	'y': {"%02d", 0, 99, func(t time.Time) int { return t.Year() % 100 }},
	'G': {"%d", 0, 9999, func(t time.Time) int { year, _ := t.ISOWeek(); return year }},
	'g': {"%02d", 0, 99, func(t time.Time) int { year, _ := t.ISOWeek(); return year % 100 }},
	'm': {"%02d", 1, 12, func(t time.Time) int { return int(t.Month()) }},
	'V': {"%02d", 1, 53, func(t time.Time) int { _, week := t.ISOWeek(); return week }},
	'U': {"%02d", 0, 53, func(t time.Time) int { return (t.YearDay() + 6 - int(t.Weekday())) / 7 }},
	'W': {"%02d", 0, 53, func(t time.Time) int { return (t.YearDay() + 6 - int(t.Weekday()+6)%7) / 7 }},
	'j': {"%03d", 1, 366, time.Time.YearDay},
	'd': {"%02d", 1, 31, time.Time.Day},
	'e': {"%2d", 1, 31, time.Time.Day},
	'u': {"%d", 1, 7, func(t time.Time) int { return int(t.Weekday()+6)%7 + 1 }},
	'w': {"%d", 0, 6, func(t time.Time) int { return int(t.Weekday()) }},
	'H': {"%02d", 0, 23, time.Time.Hour},
	'k': {"%2d", 0, 23, time.Time.Hour},
	'I': {"%02d", 1, 12, func(t time.Time) int { return (t.Hour()+11)%12 + 1 }},
	'l': {"%2d", 1, 12, func(t time.Time) int { return (t.Hour()+11)%12 + 1 }},
	'M': {"%02d", 0, 59, time.Time.Minute},
	'S': {"%02d", 0, 61, time.Time.Second},
	's': {"%d", 0, 1 << 40, func(t time.Time) int { return int(t.Unix()) }},
}

var zoneOffset = regexp.MustCompile(`^(Z|[+-]\d\d(:?\d\d)?)`)

func toTime(v Value) (time.Time, bool) {
	seconds, ok := v.Float()
	return time.Unix(int64(seconds), 0).UTC(), ok && math.Abs(seconds) < 1<<55
}

// calendar returns a function of a time. Its result is null before 1970.
func calendar[N ~int | ~int64](f func(time.Time) N) function {
	return function{1, 1, func(c call) Value {
		t, ok := toTime(c.args[0])
		if seconds, _ := c.args[0].Float(); !ok || seconds < 0 {
			return Null()
		}
		return Number(float64(f(t)))
	}}
}

func formatTime(c call) Value {
	layout := c.optionalText(1, "%FT%TZ")
	t, ok := toTime(c.args[0])
	if !ok || len(layout) > timeBytesMax {
		return Null()
	}
	layout = shorthands.Replace(layout)
	c.Meter.Spend(len(layout))
	var out []byte
	for i := 0; i < len(layout); i++ {
		if layout[i] != '%' || i+1 == len(layout) {
			out = append(out, layout[i])
			continue
		}
		i++
		if d, ok := numberDirectives[layout[i]]; ok {
			out = fmt.Appendf(out, d.format, d.of(t))
		} else if word, ok := wordDirectives[layout[i]]; ok {
			out = t.AppendFormat(out, word)
		} else {
			out = append(out, '%', layout[i])
		}
	}
	if len(out) == 0 || len(out) > timeBytesMax {
		return Null()
	}
	c.allocate(len(out))
	return String(string(out))
}

// parseTime takes a text and its layout. Like Redis, it ignores a time zone and any text after the layout's end.
func parseTime(c call) Value {
	p, layout := timeParser{rest: c.text(0), year: 1900, month: 1}, c.text(1)
	if len(layout) > timeBytesMax {
		return Null()
	}
	layout = shorthands.Replace(layout)
	c.Meter.Spend(len(layout))
	for i, ok := 0, true; i < len(layout); i++ {
		switch {
		case strings.IndexByte(spaces, layout[i]) >= 0:
			p.rest = strings.TrimLeft(p.rest, spaces)
		case layout[i] == '%':
			i++
			ok = i < len(layout) && p.directive(layout[i])
		default:
			p.rest, ok = strings.CutPrefix(p.rest, layout[i:i+1])
		}
		if !ok {
			return Null()
		}
	}
	if p.twelveHours && p.afternoon {
		p.hour += 12
	}
	return Number(float64(time.Date(p.year, time.Month(p.month), p.day, p.hour, p.minute, p.second, 0, time.UTC).Unix()))
}

type timeParser struct {
	rest                                   string
	year, month, day, hour, minute, second int
	twelveHours, afternoon                 bool
}

// directive reads the text that a directive stands for, and reports whether it was there.
func (p *timeParser) directive(letter byte) (ok bool) {
	switch letter {
	case '%':
		return p.accept("%")
	case 'a', 'A':
		_, ok = p.name(7, func(n int) string { return time.Weekday(n - 1).String() })
	case 'b', 'B':
		p.month, ok = p.name(12, func(n int) string { return time.Month(n).String() })
	case 'p':
		p.afternoon = p.accept("PM")
		return p.afternoon || p.accept("AM")
	case 'z':
		offset := zoneOffset.FindString(p.rest)
		return offset != "" && p.accept(offset)
	case 'Z':
		_, p.rest, _ = strings.Cut(p.rest, " ")
		return true
	default:
		return p.number(letter)
	}
	return ok
}

func (p *timeParser) accept(word string) bool {
	found := len(p.rest) >= len(word) && strings.EqualFold(p.rest[:len(word)], word)
	if found {
		p.rest = p.rest[len(word):]
	}
	return found
}

// name reads one of the names that are numbered from 1 to count, or its first three letters.
func (p *timeParser) name(count int, nameOf func(int) string) (int, bool) {
	for n := 1; n <= count; n++ {
		if p.accept(nameOf(n)) || p.accept(nameOf(n)[:3]) {
			return n, true
		}
	}
	return 0, false
}

func (p *timeParser) number(letter byte) bool {
	d, known := numberDirectives[letter]
	p.rest = strings.TrimLeft(p.rest, spaces)
	n, digits := 0, 0
	for width := min(len(p.rest), len(strconv.Itoa(d.high))); digits < width && n*10 <= d.high && p.rest[digits]-'0' <= 9; digits++ {
		n = n*10 + int(p.rest[digits]-'0')
	}
	p.rest = p.rest[digits:]
	switch letter {
	case 'Y':
		p.year = n
	case 'y':
		p.year = 1969 + (n+31)%100
	case 'm':
		p.month = n
	case 'd', 'e', 'j':
		p.day = n
	case 'H', 'k':
		p.hour = n
	case 'I', 'l':
		p.hour, p.twelveHours = n%12, true
	case 'M':
		p.minute = n
	case 'S':
		p.second = n
	case 's':
		*p = timeParser{rest: p.rest, year: 1970, month: 1, day: 1, second: n}
	}
	return known && digits > 0 && d.low <= n && n <= d.high
}
