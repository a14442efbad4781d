package exporter

import (
	"context"
	"encoding/binary"
	"math/bits"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// Kvrocks has bitmaps as a type of their own. Its BITOP refuses strings, and its string commands other than GET refuse bitmaps. Atoll,
// like Redis, has only strings. So a string becomes a bitmap if the target has one at its key, as it does after an import.
const convertedBitmap = "possible bitmap as a string, which the target's BITOP refuses"

const (
	// shortTextMax is the length up to which a bitmap may well look like text.
	shortTextMax = 8
	// wordsPerCommand bounds a BITFIELD.
	wordsPerCommand = 1024
)

// bitmapCommands are the commands with which a bitmap is recognized and written.
var bitmapCommands = []string{"TYPE", "SETBIT", "GETBIT", "BITFIELD", "RENAME"}

func isText(b []byte) bool {
	isControl := func(c byte) bool { return c < ' ' && c != '\t' && c != '\n' && c != '\r' }
	return utf8.Valid(b) && !slices.ContainsFunc(b, isControl)
}

// planBitmap marks a string that may be a bitmap. It reports one whose bits are mostly alike, as those of text and of compressed data aren't.
func (s *server) planBitmap(w *write, content []byte) {
	text := isText(content)
	w.value.mayBeBitmap = len(content) > 0 && (!text || len(content) <= shortTextMax) && s.firstDenied(bitmapCommands...) == ""
	if text {
		return
	}
	ones := 0
	for _, b := range content {
		ones += bits.OnesCount8(b)
	}
	if ones <= 2*len(content) || ones >= 6*len(content) {
		w.entry.Converted = convertedBitmap
	}
}

// findBitmaps asks the target which of the writes replace a bitmap, and marks their values.
func (t *target) findBitmaps(ctx context.Context, writes []*write) error {
	if !t.server.kvrocks {
		return nil
	}
	return t.eachNode(func(n *node) error {
		var asked []*write
		var commands []command
		for _, w := range writes {
			if w.value != nil && w.value.mayBeBitmap && t.nodeOf(w.key) == n {
				asked = append(asked, w)
				commands = append(commands, inDB(t.server.routes[w.db], "TYPE", w.key))
			}
		}
		types, err := n.exchange(ctx, commands)
		for i, kind := range types {
			asked[i].value.mayBeBitmap = false
			if kind == "bitmap" {
				asked[i].value.bitmap = true
				asked[i].entry.Converted = ""
			}
		}
		return err
	})
}

// takeBitmaps removes the writes that replace a bitmap from the batches. They are built under a temporary name, since the target must
// keep the old bitmap to tell a resumed run what the key is.
func (t *target) takeBitmaps(ctx context.Context) (bitmaps []*write, err error) {
	if !t.server.kvrocks {
		return nil, nil
	}
	for _, n := range t.nodes {
		if err := t.findBitmaps(ctx, n.batch); err != nil {
			return nil, err
		}
		n.batch = slices.DeleteFunc(n.batch, func(w *write) bool {
			isBitmap := w.value != nil && w.value.bitmap
			if isBitmap {
				w.commands = nil
				bitmaps = append(bitmaps, w)
			}
			return isBitmap
		})
	}
	return bitmaps, nil
}

// probeBitOrder finds out whether the target's BITFIELD sees the bits of each byte in the reverse order of GETBIT.
func (t *target) probeBitOrder(ctx context.Context, n *node, db int, temporary string) error {
	if t.server.bitOrderKnown {
		return nil
	}
	commands := []command{
		inDB(db, "DEL", temporary), inDB(db, "BITFIELD", temporary, "SET", "u8", "0", "1"), inDB(db, "GETBIT", temporary, "0"), inDB(db, "DEL", temporary),
	}
	replies, err := n.exchange(ctx, commands)
	if err != nil {
		return err
	}
	t.server.bitOrderKnown = true
	t.server.mirrorsBits = replies[2] == int64(1)
	return nil
}

// buildBitmap writes the words that have a set bit. BITFIELD may make a bitmap longer than it needs to be, so the last bytes are
// written with SETBIT.
func (s *server) buildBitmap(v *value, key string, emit emitFunc) error {
	content, err := v.text()
	if err != nil {
		return err
	}
	if err := emit("SETBIT", key, strconv.Itoa(8*len(content)-1), "0"); err != nil {
		return err
	}
	wordBytes := len(content) / 4 * 4
	for start := 0; start < wordBytes; start += 4 * wordsPerCommand {
		args := []string{"BITFIELD", key}
		for at := start; at < min(wordBytes, start+4*wordsPerCommand); at += 4 {
			word := binary.BigEndian.Uint32(content[at:])
			if s.mirrorsBits {
				word = bits.ReverseBytes32(bits.Reverse32(word))
			}
			if word != 0 {
				args = append(args, "SET", "u32", strconv.Itoa(8*at), decimal(int64(word)))
			}
		}
		if len(args) == 2 {
			continue
		}
		if err := emit(args...); err != nil {
			return err
		}
	}
	for bit := 8 * wordBytes; bit < 8*len(content); bit++ {
		if content[bit/8]&(0x80>>(bit%8)) == 0 {
			continue
		}
		if err := emit("SETBIT", key, strconv.Itoa(bit), "1"); err != nil {
			return err
		}
	}
	return nil
}

// hasEqualBitmap reports whether a node has a string of the namespace, possibly as a bitmap. The node must have selected its database.
func (t *target) hasEqualBitmap(ctx context.Context, n *node, w *write) (equal bool, err error) {
	want, err := w.value.text()
	if err != nil {
		return false, err
	}
	compare := func(found *importer.Value) {
		got, err := (&value{body: found.Body}).text()
		sameExpiry := max(found.ExpireMS-w.value.expireMS, w.value.expireMS-found.ExpireMS) < time.Second.Milliseconds() // Kvrocks may round it.
		equal = err == nil && found.Form == w.value.form && slices.Equal(got, want) && sameExpiry
	}
	reader := scan.Reader{Conn: n.conn, Target: valueVisitor(compare), Now: time.Now}
	err = reader.CopyKeys(ctx, []string{w.key})
	return equal, err
}
