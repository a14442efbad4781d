package datatype

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/store"
)

// errPreviewFull stops reading a dump once its preview is long enough.
var errPreviewFull = errors.New("the preview is full")

// Preview returns the beginning of the value as one line for an operator: "text" for a string, ["a", "b"] for a list or a set, {"field": "value"} for a
// hash, {"member": 1.5} for a sorted set, and {1-1: ["field", "value"]} for a stream. Strings are quoted as in Go. A JSON document shows its text,
// and a Bloom filter its counts. A preview that would be longer than limit bytes is cut there and ends in "...". The error is ErrDump.
func (d *Dump) Preview(limit int) (string, error) {
	p := preview{limit: limit}
	err := operationsOf(d.kind).preview(&p, d)
	if len(p.text) > limit {
		return strings.ToValidUTF8(string(p.text[:limit]), "") + "...", nil
	}
	return string(p.text), err
}

// printableRune replaces a character that could control the operator's terminal.
func printableRune(r rune) rune {
	if !strconv.IsPrint(r) {
		return utf8.RuneError
	}
	return r
}

// preview is the text of a Preview so far.
type preview struct {
	text  []byte
	limit int
	empty bool // the innermost open bracket has no element yet
}

func (p *preview) addString(d *Dump) error {
	return d.each(func(i *dumpItem) error { return p.addQuoted("", i.name) })
}

// addElements shows a list or a set.
func (p *preview) addElements(d *Dump) error {
	return p.enclose("[", "]", func() error {
		return d.each(func(i *dumpItem) error { return p.addQuoted(p.separator(), i.name) })
	})
}

// addPairs shows a hash or a sorted set.
func (p *preview) addPairs(d *Dump) error {
	return p.enclose("{", "}", func() error {
		return d.each(func(i *dumpItem) error { return p.addPair(d.kind, i) })
	})
}

func (p *preview) addStream(d *Dump) error {
	entries := streamDump{r: d.newReader(), form: d.form, onEntry: p.addStreamEntry}
	return p.enclose("{", "}", entries.read)
}

func (p *preview) addJSON(d *Dump) error {
	text, err := d.readJSON()
	p.text = bytes.Map(printableRune, text[:min(len(text), p.limit+utf8.UTFMax)])
	return err
}

func (p *preview) addBloom(d *Dump) error {
	h, err := d.readBloom(nil)
	if err == nil {
		p.text = fmt.Appendf(nil, "{items: %d, sub-filters: %d, bytes: %d}", h.ItemCount(), h.FilterCount(), h.BitArrayBytes())
	}
	return err
}

// separator returns what goes before the next element.
func (p *preview) separator() string {
	if p.empty {
		p.empty = false
		return ""
	}
	return ", "
}

func (p *preview) addQuoted(prefix string, s []byte) error {
	p.text = strconv.AppendQuote(append(p.text, prefix...), string(s[:min(len(s), p.limit)]))
	if len(p.text) > p.limit {
		return errPreviewFull
	}
	return nil
}

func (p *preview) enclose(opening, closing string, elements func() error) error {
	p.text, p.empty = append(p.text, opening...), true
	err := elements()
	p.text, p.empty = append(p.text, closing...), false
	return err
}

// addPair adds a field of a hash, or a member of a sorted set.
func (p *preview) addPair(kind store.Type, i *dumpItem) error {
	if err := p.addQuoted(p.separator(), i.name); err != nil {
		return err
	}
	if kind == store.TypeHash {
		return p.addQuoted(": ", i.value)
	}
	p.text = appendScoreText(append(p.text, ": "...), i.score)
	return nil
}

func (p *preview) addStreamEntry(id StreamID, row []byte) error {
	f, err := readFields(row)
	if err != nil {
		return ErrDump
	}
	p.text = id.AppendText(append(p.text, p.separator()...))
	return p.enclose(": [", "]", func() (err error) {
		for err == nil && f.Len() > 0 {
			err = p.addQuoted(p.separator(), f.Next())
		}
		return err
	})
}
