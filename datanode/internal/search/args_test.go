package search

import (
	"strings"
	"testing"
)

func TestLongArgumentNamesItsOptionAndBound(t *testing.T) {
	err := Catch(func() error {
		(&Args{Rest: [][]byte{make([]byte, textBytesMax+1)}}).Int("SLOP", 0, 1)
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "SLOP: an argument is limited to 131072 bytes") {
		t.Error(err)
	}
}
