package diskread

import (
	"log/slog"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// hookedFile calls during in the middle of each read.
type hookedFile struct {
	vfs.File
	during func()
}

func (f hookedFile) ReadAt(p []byte, _ int64) (int, error) {
	f.during()
	return len(p), nil
}

func TestCompletedSince(t *testing.T) {
	r := New(vfs.NewMem(), time.Now, slog.New(slog.DiscardHandler))
	defer r.Close()
	before, meanwhile := r.Reads(), uint64(0)
	f := r.Wrap(hookedFile{during: func() {
		if meanwhile = r.Reads(); r.CompletedSince(before) {
			t.Error("a read that has only begun counts")
		}
	}})
	if _, err := f.ReadAt(nil, 0); err != nil || !r.CompletedSince(before) || r.CompletedSince(meanwhile) {
		t.Errorf("the read counts for an earlier mark: %t, and for a later one: %t; %v", r.CompletedSince(before), r.CompletedSince(meanwhile), err)
	}
}
