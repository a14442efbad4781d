package browse

import (
	"encoding/binary"
	"strings"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	itemBytesMax = 1 << 10  // A name, or a value inside a collection, is cut at this length.
	textBytesMax = 16 << 10 // The size of a page of a string or a JSON document.
)

// cut returns at most n bytes of b, and doesn't split a UTF-8 character.
func cut(b []byte, n int) []byte {
	if len(b) <= n {
		return b
	}
	for end := n; end >= 0 && end > n-utf8.UTFMax; end-- {
		if utf8.RuneStart(b[end]) {
			return b[:end]
		}
	}
	return b[:n]
}

// NameBytesMax is the length beyond which Name truncates.
const NameBytesMax = itemBytesMax

// Name returns the name of a key or an item as the API shows it.
func Name(b []byte) adminapi.Text {
	part := cut(b, NameBytesMax)
	return adminapi.Text{Text: adminapi.Escape(string(part)), Bytes: uint64(len(b)), Truncated: len(part) < len(b)}
}

// value returns at most n bytes of b.
func value(b []byte, n int) *adminapi.Text {
	part := cut(b, n)
	return &adminapi.Text{Text: adminapi.EscapeLines(string(part)), Bytes: uint64(len(b)), Truncated: len(part) < len(b)}
}

// readTextPage fills in a page of a string or a JSON document, and returns the position of the next page. Offsets and lengths
// refer to the stored bytes. A position is an offset of 8 bytes, followed by the state of an indenter.
func (r *Reader) readTextPage(out *adminapi.KeyValue, key []byte, row *store.Row, at []byte) (next []byte, err error) {
	var in indenter
	if at != nil {
		if len(at) != 10 || at[8] > jsondoc.DepthMax {
			return nil, ErrCursor
		}
		out.Offset, in = binary.BigEndian.Uint64(at), indenter{depth: at[8], state: at[9]}
	}
	length := uint64(datatype.StringLen(row))
	out.Offset = min(out.Offset, length)
	var stored []byte
	for part := range r.Space.StringParts(key, row, int64(out.Offset), int64(out.Offset)+textBytesMax+1) {
		stored = append(stored, part...)
	}
	shown := cut(stored, textBytesMax)
	n := len(shown)
	if row.Type == store.TypeJSON {
		shown, n = in.indent(shown)
	}
	out.Text = &adminapi.Text{Text: adminapi.EscapeLines(string(shown)), Bytes: length, Truncated: uint64(n) < length}
	if end := out.Offset + uint64(n); end < length {
		next = append(binary.BigEndian.AppendUint64(nil, end), in.depth, in.state)
	}
	return next, nil
}

// indenter indents compact JSON text page by page, so that a page needs no earlier part of the document.
type indenter struct{ depth, state byte }

// The states of an indenter.
const (
	betweenTokens = iota
	afterOpening  // The last byte has opened an object or an array.
	inString
	afterBackslash
)

// indent returns about textBytesMax bytes of indented text, and the number of bytes of compact that it has consumed.
func (in *indenter) indent(compact []byte) (out []byte, n int) {
	newline := func() { out = append(append(out, '\n'), strings.Repeat("  ", int(in.depth))...) }
	for ; n < len(compact) && (len(out) < textBytesMax || !utf8.RuneStart(compact[n])); n++ {
		c, was := compact[n], in.state
		if was == inString || was == afterBackslash {
			if in.state = inString; was == inString && c == '\\' {
				in.state = afterBackslash
			} else if was == inString && c == '"' {
				in.state = betweenTokens
			}
			out = append(out, c)
			continue
		}
		closes := c == '}' || c == ']'
		if closes && in.depth > 0 {
			in.depth--
		}
		if closes != (was == afterOpening) { // An empty object or array stays on one line.
			newline()
		}
		out, in.state = append(out, c), betweenTokens
		switch c {
		case '{', '[':
			in.depth, in.state = min(in.depth+1, jsondoc.DepthMax), afterOpening
		case '"':
			in.state = inString
		case ',':
			newline()
		case ':':
			out = append(out, ' ')
		}
	}
	return out, n
}
