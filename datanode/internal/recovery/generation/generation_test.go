package generation

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
)

// No bit flip or truncation makes CURRENT name another generation. A file of another format is refused, and the error names the format's
// number.
func TestCurrentFormat(t *testing.T) {
	good := appendCurrent(nil, 1234567)
	if n, err := parseCurrent(good); err != nil || n != 1234567 {
		t.Fatalf("%q is read as %d, %v", good, n, err)
	}
	for i := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[i/8] ^= 1 << (i % 8)
		if n, err := parseCurrent(bad); !errors.Is(err, store.ErrDamage) && !errors.Is(err, store.ErrFormat) {
			t.Errorf("bit %d flipped: %q is read as %d, %v", i, bad, n, err)
		}
	}
	for i := range good {
		if n, err := parseCurrent(good[:i]); !errors.Is(err, store.ErrDamage) && !errors.Is(err, store.ErrFormat) {
			t.Errorf("%q is read as %d, %v", good[:i], n, err)
		}
	}
	_, err := parseCurrent([]byte("atoll-current 2 7 and what a later format says"))
	if !errors.Is(err, store.ErrFormat) || !strings.Contains(err.Error(), "format 2, this program reads format 1") {
		t.Errorf("another format: %v", err)
	}
}
