package lua

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// The functions that copy, search and compare in preemptible pieces must agree with their plain counterparts, for strings that
// end or differ near piece boundaries.
func TestPieces(t *testing.T) {
	for _, size := range []int{0, 1, pieceMax - 1, pieceMax, pieceMax + 1, 2*pieceMax - 1, 2 * pieceMax, 3*pieceMax + 5} {
		plain := strings.Repeat("a", size)
		if own := cloneText(plain); own != plain || !equalTexts(own, plain) || equalTexts(plain, plain+"a") {
			t.Errorf("%d: copies differ", size)
		}
		values := slices.Repeat([]Value{True}, size/valueBytes)
		copied := make([]Value, len(values)+1)
		if copyValues(copied, values); !slices.Equal(copied[:len(values)], values) || copied[len(values)] != Nil {
			t.Errorf("%d: copied values differ", size)
		}
		for _, at := range []int{0, 1, pieceMax - 2, pieceMax - 1, pieceMax, pieceMax + 1, 2 * pieceMax, size - 1} {
			if at < 0 || at >= size {
				continue
			}
			b := bytes.Repeat([]byte("a"), size)
			b[at] = 'b'
			text := string(b)
			if indexByte(text, 'b') != at || lastIndexByte(text, 'b') != at || indexByte(text, 'c') >= 0 || lastIndexByte(text, 'c') >= 0 {
				t.Errorf("%d: byte %d isn't found", size, at)
			}
			x, y := unlike(text, plain)
			if equalTexts(text, plain) || x <= y {
				t.Errorf("%d: no difference at %d", size, at)
			}
			for _, part := range []string{"b", "ab", "ba", "aaaab", plain[:size/2] + "b", plain + "b", ""} {
				if got, want := index(text, part), strings.Index(text, part); got != want {
					t.Errorf("%d: %d bytes with a difference at %d are at %d, want %d", size, len(part), at, got, want)
				}
			}
		}
	}
}
