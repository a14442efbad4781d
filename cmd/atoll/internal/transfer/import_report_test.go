package transfer

import (
	"testing"

	"github.com/atolldb/atoll/datanode/importer"
)

// A note's kind may quote the source's text, such as a field's name in the error of FT.CREATE.
func TestNoteLineEscapesKind(t *testing.T) {
	got := noteLine(importer.Note{Kind: "field \"é\x1b[2J\n\"", Count: 1})
	if want := `Left out: field "é\x1b[2J\x0a": 1`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
