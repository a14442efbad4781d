package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// shown returns a text that others may have chosen, such as a label, as one that a terminal shows letter by letter: what isn't printable,
// like a line's end, an escape, or a character that turns the direction of what follows, stands as \uXXXX. Whatever is printed goes
// through it, or through visible.
func shown(s string) string {
	if !strings.ContainsFunc(s, hidden) {
		return s
	}
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case !hidden(r):
			b.WriteString(s[:n])
		case r > 0xffff: // as JSON has it
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&b, `\u%04x\u%04x`, high, low)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		s = s[n:]
	}
	return b.String()
}

// hidden also tells of bytes that aren't UTF-8.
func hidden(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }

// visible is shown for whole lines and for JSON, whose value stays the same. Each Write has whole characters.
type visible struct{ to io.Writer }

func (v visible) Write(p []byte) (int, error) {
	if !slices.ContainsFunc(p, func(c byte) bool { return c >= 0x7f || c < ' ' && !layout(c) }) {
		return v.to.Write(p)
	}
	var b strings.Builder
	for text := string(p); text != ""; {
		n := strings.IndexFunc(text, func(r rune) bool { return r < ' ' && layout(byte(r)) })
		if n < 0 {
			n = len(text)
		}
		b.WriteString(shown(text[:n]))
		if text = text[n:]; text != "" {
			b.WriteByte(text[0])
			text = text[1:]
		}
	}
	if _, err := io.WriteString(v.to, b.String()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// layout tells what a line or a page is made with.
func layout(c byte) bool { return c == '\n' || c == '\t' }

// table is what a command prints as aligned columns.
type table struct {
	head     []string
	rows     [][]string        // as a pipe gets them
	terminal map[[2]int]string // by row and column: the cells that a terminal gets in another form
}

// cell is a table cell in its two forms. Scripts parse piped output, so that form must stay stable; a terminal gets units and time zones.
type cell struct{ piped, terminal string }

// byteSize is a number of bytes. A table prints it with a unit on a terminal, and as plain digits to a pipe.
type byteSize uint64

// String rounds to three significant digits, in a form that parseSize accepts: 512B, 1.5KiB, 12.3MiB, 800GiB.
func (n byteSize) String() string {
	value, unit := float64(n), "B"
	for _, u := range sizeUnits {
		if value < 1023.5 {
			break
		}
		value, unit = value/1024, u.name
	}
	return threeDigits(value) + unit
}

// threeDigits formats a number with as many decimals as make three digits, without trailing zeros.
func threeDigits(value float64) string {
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

// cellOf formats a value for a table.
func cellOf(v any) cell {
	var text string
	switch v := v.(type) {
	case cell:
		return v
	case byteSize:
		return cell{piped: strconv.FormatUint(uint64(v), 10), terminal: v.String()}
	case time.Time:
		text = v.UTC().Format(time.DateTime)
		return cell{piped: text, terminal: text + " UTC"}
	case []string:
		text = strings.Join(v, ",")
	default:
		text = fmt.Sprint(v)
	}
	return cell{piped: text, terminal: text}
}

// joined concatenates values into one cell, such as joined(byteSize(used), " of ", byteSize(limit)).
func joined(values ...any) cell {
	var all cell
	for _, v := range values {
		c := cellOf(v)
		all.piped += c.piped
		all.terminal += c.terminal
	}
	return all
}

func (t *table) add(values ...any) {
	row := make([]string, len(values))
	for i, v := range values {
		c := cellOf(v)
		row[i] = cmp.Or(shown(c.piped), "-")
		if c.terminal == c.piped {
			continue
		}
		if t.terminal == nil {
			t.terminal = map[[2]int]string{}
		}
		t.terminal[[2]int{len(t.rows), i}] = cmp.Or(shown(c.terminal), "-")
	}
	t.rows = append(t.rows, row)
}

// write prints the table in the form for a terminal or for a pipe.
func (t *table) write(to io.Writer, terminal bool) error {
	w := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(t.head, "\t"))
	for r, row := range t.rows {
		row = slices.Clone(row)
		for i := range row {
			if text, ok := t.terminal[[2]int{r, i}]; ok && terminal {
				row[i] = text
			}
		}
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	return w.Flush()
}

// printJSON writes a value as the API's JSON.
func (p *program) printJSON(v any) error {
	e := json.NewEncoder(visible{p.stdout})
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// asRecords reports whether the operator wants the API's records, and not a table.
func (c *config) asRecords() bool { return c.text("output") != "table" }

// print writes a value: the API's record with -o json or yaml, else a table.
func (p *program) print(c *config, v any, t *table) error {
	switch c.text("output") {
	case "json":
		return p.printJSON(v)
	case "yaml":
		return p.printYAML(v)
	}
	return t.write(p.stdout, isTerminal(p.stdout))
}
