package datatype

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
)

// A JSON document is stored as its compact text (see package jsondoc). Like a string, the text is in the key row, or
// split into pieces if it is long. Unlike those of a string, all pieces exist, and all but the last are full.

// JSON is the document at one key.
type JSON struct {
	// Text is the document in its stored form, or nil if the key is missing. It must not be modified, and is valid
	// until the key is written.
	Text []byte
	row  store.Row
}

// JSON reads the document at key. The error is ErrWrongType.
func (s Space) JSON(key []byte, doc *JSON) error {
	*doc = JSON{} // Read only fills in the fields that the row has.
	ok := s.Tx.Read(s.DB, key, &doc.row)
	s.countLookup(key, ok)
	switch {
	case !ok:
		*doc = JSON{}
	case doc.row.Type != store.TypeJSON:
		*doc = JSON{}
		return ErrWrongType
	default:
		doc.Text = s.JSONText(key, &doc.row)
	}
	return nil
}

// JSONText returns the text of the document at key, given its key row. The text of a document in pieces counts as the
// command's working memory.
func (s Space) JSONText(key []byte, row *store.Row) []byte {
	if !row.Spread {
		return row.Data
	}
	s.Tx.ChargeWorking(int(row.Length))
	text := make([]byte, 0, row.Length)
	for part := range s.StringParts(key, row, 0, int64(row.Length)) {
		text = append(text, part...)
	}
	return text
}

// CheckJSONSize returns an error if a document of before bytes may not become one of after bytes. The error is
// jsondoc.ErrSize or ErrTooLongHere.
func (s Space) CheckJSONSize(before, after int) error {
	switch {
	case after > jsondoc.BytesMax:
		return jsondoc.ErrSize
	case s.Longest != 0 && int64(after) > s.Longest && after > before:
		return ErrTooLongHere
	}
	return nil
}

// SetJSON replaces whatever is at key by a document with that expiry (Unix milliseconds, 0: none), which must not have
// passed. text must be a result of jsondoc.Compact that CheckJSONSize allows, and is copied.
func (s Space) SetJSON(key, text []byte, expireMS int64) {
	if s.needsPieces(key, int64(len(text)), s.Limits.stringLimit().Whole) {
		s.setPieces(key, store.TypeJSON, text, expireMS, false)
		return
	}
	s.put(key, store.Row{Type: store.TypeJSON, ExpireMS: expireMS, Data: text})
}

// UpdateJSON replaces old, the document that was read from key, by text. The key keeps its expiry. If the document is in
// pieces and most of them stay the same, only the others are written. That is so after an edit that keeps the length of
// the text, or that is near its end.
func (s Space) UpdateJSON(key []byte, old *JSON, text []byte) {
	size := 1 << old.row.Piece
	piece := func(text []byte, at int) []byte { return text[min(at, len(text)):min(at+size, len(text))] }
	end, changed := max(len(text), len(old.Text)), 0
	for at := 0; old.row.Spread && at < end; at += size {
		if !bytes.Equal(piece(text, at), piece(old.Text, at)) {
			changed += size
		}
	}
	if !old.row.Spread || changed > len(text)/2 {
		s.SetJSON(key, text, old.row.ExpireMS)
		return
	}
	p := s.openPieces(key, old.row)
	for at := 0; at < end; at += size {
		before, after := piece(old.Text, at), piece(text, at)
		switch name := p.pieceName(int64(at / size)); {
		case bytes.Equal(before, after):
		case len(before) == 0:
			p.putSubRow(store.SubMember, name, after, 0)
			p.row.Count++
		case len(after) == 0:
			p.deleteSubRow(store.SubMember, name, store.SubSize(name, before))
			p.row.Count--
		default:
			p.putSubRow(store.SubMember, name, after, store.SubSize(name, before))
		}
	}
	p.row.Length = uint64(len(text))
	s.put(key, p.row)
}
