package main

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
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
	head  []string
	rows  [][]string
	times map[string]bool // the cells that are times
}

func (t *table) add(cells ...any) {
	row := make([]string, len(cells))
	for i, c := range cells {
		switch c := c.(type) {
		case time.Time:
			row[i] = c.UTC().Format(time.DateTime)
			if t.times == nil {
				t.times = make(map[string]bool)
			}
			t.times[row[i]] = true
		case []string:
			row[i] = strings.Join(c, ",")
		default:
			row[i] = fmt.Sprint(c)
		}
		if row[i] = shown(row[i]); row[i] == "" {
			row[i] = "-"
		}
	}
	t.rows = append(t.rows, row)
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
	w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(t.head, "\t"))
	terminal := isTerminal(p.stdout)
	for _, row := range t.rows {
		row = slices.Clone(row)
		for i, cell := range row {
			if terminal && t.times[cell] { // programs that read the columns get the released form
				row[i] += " UTC"
			}
		}
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	return w.Flush()
}
