package pebblecheck

import (
	"errors"
	"testing"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// noteDisk returns a filesystem with an empty store directory.
func noteDisk(t *testing.T) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewMem()
	if err := fs.MkdirAll("data/pebble", 0o755); err != nil {
		t.Fatal(err)
	}
	return fs
}

func notesOf(t *testing.T, fs vfs.FS) *ManifestSyncs {
	t.Helper()
	n, err := ReadManifestSyncs(fs, "data")
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// changeNotes lets change modify the raw bytes of the file that records the MANIFEST's fsynced size.
func changeNotes(t *testing.T, fs vfs.FS, change func([]byte)) {
	t.Helper()
	f, err := fs.OpenReadWrite("data/"+manifestSlots.Name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, diskfile.SlotSector+manifestSlots.SlotSize())
	_, err = f.ReadAt(b, 0)
	if err == nil {
		change(b)
		_, err = f.WriteAt(b, 0)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// The recorded size of the current MANIFEST survives restarts, a torn slot, and records for newer MANIFESTs that never became current.
func TestManifestSyncSlots(t *testing.T) {
	fs := noteDisk(t)
	n := notesOf(t, fs)
	add := func(number, size uint64) {
		t.Helper()
		if err := n.Record(number, size); err != nil {
			t.Fatal(err)
		}
	}
	want := func(number, size uint64) {
		t.Helper()
		n = notesOf(t, fs)
		if got := n.syncedSize(number); got != size {
			t.Fatalf("MANIFEST %d is noted up to %d, want %d", number, got, size)
		}
	}
	want(5, 0)
	add(5, 100)
	add(5, 200)
	add(5, 300)
	want(5, 300)
	for unnamed := uint64(6); unnamed < 9; unnamed++ { // The process is killed before the marker names the new MANIFEST.
		add(unnamed, 50)
		want(5, 300)
	}
	add(9, 10)
	add(9, 20)
	want(9, 20)
	torn := 0
	changeNotes(t, fs, func(b []byte) {
		if first, _ := manifestSlots.Decode(b); first[1] == 20 {
			torn = diskfile.SlotSector
		}
		b[torn+20] ^= 1
	})
	want(9, 20)
	add(9, 30) // Overwrites the torn slot.
	changeNotes(t, fs, func(b []byte) {
		if got, _ := manifestSlots.Decode(b[torn:]); got == nil || got[1] != 30 {
			t.Errorf("the torn slot holds %v", got)
		}
	})
	want(9, 30)
	var other []uint64 // The only intact slot, which the next record must not overwrite.
	changeNotes(t, fs, func(b []byte) {
		other, _ = manifestSlots.Decode(b)
		b[diskfile.SlotSector+20] ^= 1
	})
	want(12, 0)
	add(12, 5)
	want(12, 5)
	want(other[0], other[1])
}

// A file without any intact slot is reported as damage, and a file of another format version is refused.
func TestManifestSyncDamage(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func([]byte)
		want   error
	}{
		{"both slots", func(b []byte) { b[20] ^= 1; b[diskfile.SlotSector+20] ^= 1 }, ErrDamage},
		{"another version", func(b []byte) { b[8] = 2 }, ErrFormat},
	} {
		fs := noteDisk(t)
		if err := notesOf(t, fs).Record(5, 100); err != nil {
			t.Fatal(err)
		}
		changeNotes(t, fs, c.change)
		if _, err := ReadManifestSyncs(fs, "data"); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
