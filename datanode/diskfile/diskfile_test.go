package diskfile

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func read(t *testing.T, fs vfs.FS, path string) string {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestWriteAtAnyFailure fails each file operation of Write in turn, and then cuts the power. The file must have its old or
// its new contents, and the new contents if Write succeeded.
func TestWriteAtAnyFailure(t *testing.T) {
	for failing := int32(0); ; failing++ {
		mem := vfs.NewCrashableMem()
		if err := errors.Join(mem.MkdirAll("d", 0o755), SyncDir(mem, ""), Write(mem, "d/f", []byte("old"))); err != nil {
			t.Fatal(err)
		}
		at := errorfs.OnIndex(failing)
		err := Write(errorfs.Wrap(mem, errorfs.ErrInjected.If(at)), "d/f", []byte("new"))
		got := read(t, mem.CrashClone(vfs.CrashCloneCfg{}), "d/f")
		if got != "old" && got != "new" || err == nil && got != "new" {
			t.Errorf("operation %d failed: %q, %v", failing, got, err)
		}
		if errors.Is(err, ErrNoSync) && got != "old" {
			t.Errorf("operation %d failed: nothing was fsynced, but the file is %q", failing, got)
		}
		if err == nil {
			if failing < 6 {
				t.Errorf("only %d operations can fail", failing)
			}
			return
		}
	}
}

var testSlots = Slots{Name: "n", Magic: "TESTSLOT", Numbers: 2}

// A slot with a flipped bit never decodes, and a torn slot doesn't affect the other slot.
func TestSlots(t *testing.T) {
	good := testSlots.Encode(7, 1<<20)
	for i := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[i/8] ^= 1 << (i % 8)
		if n, err := testSlots.Decode(bad); n != nil || err != nil && !errors.Is(err, ErrVersion) {
			t.Errorf("bit %d flipped: %v, %v", i, n, err)
		}
	}
	fs := vfs.NewMem()
	if err := testSlots.Create(fs, "", 1, 2); err != nil {
		t.Fatal(err)
	}
	f, err := fs.OpenReadWrite("n", vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.WriteAt([]byte("torn"), 0)
	}
	if err := errors.Join(err, testSlots.Overwrite(f, 1, 3, 4), f.Close()); err != nil {
		t.Fatal(err)
	}
	if got, err := testSlots.Read(fs, ""); err != nil || !reflect.DeepEqual(got, [2][]uint64{nil, {3, 4}}) {
		t.Errorf("the slots are %v, %v", got, err)
	}
}

// FuzzSlots checks that any input that decodes as a slot is the exact encoding of its numbers.
func FuzzSlots(f *testing.F) {
	f.Add(testSlots.Encode(7, 4096))
	f.Add(append(testSlots.Encode(0, 0), 1, 2, 3))
	f.Add([]byte(testSlots.Magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := testSlots.Decode(b)
		if n != nil && (err != nil || !bytes.Equal(testSlots.Encode(n...), b[:testSlots.SlotSize()])) {
			t.Errorf("%x is read as %v, %v", b, n, err)
		}
	})
}
