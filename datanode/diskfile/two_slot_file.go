package diskfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrVersion is returned for a slot with an unknown format version.
var ErrVersion = errors.New("unsupported format version")

// Slots describes a small file that holds a few numbers and is often overwritten in place. The file has two slots in
// separate disk sectors. If the writer alternates between them, a power failure can tear only one.
//
// A slot is: magic (8) | version (4) | numbers (8 each) | CRC-32C of the preceding bytes (4), in little endian.
type Slots struct {
	Name    string // The file's name.
	Magic   string // The 8 bytes that begin each slot.
	Numbers int
	At      int // The file offset of the first slot.
}

const (
	slotVersion = 1
	slotHeader  = 12
	slotSum     = 4
	SlotSector  = 512 // The distance from the first slot to the second, in bytes.
)

// SlotSize is the size of a slot.
func (s Slots) SlotSize() int { return slotHeader + 8*s.Numbers + slotSum }

// Encode returns the bytes of a slot that holds the given numbers.
func (s Slots) Encode(numbers ...uint64) []byte {
	b := append(make([]byte, 0, s.SlotSize()), s.Magic...)
	b = binary.LittleEndian.AppendUint32(b, slotVersion)
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return binary.LittleEndian.AppendUint32(b, checksum(b))
}

// Decode returns the numbers in a slot, or nil if the slot was never written or is torn. The only error is ErrVersion.
func (s Slots) Decode(b []byte) ([]uint64, error) {
	le := binary.LittleEndian
	if len(b) < s.SlotSize() || string(b[:len(s.Magic)]) != s.Magic {
		return nil, nil
	}
	if v := le.Uint32(b[8:]); v != slotVersion && v != 0 { // Version 0 comes from a torn write.
		return nil, fmt.Errorf("%w: %s has version %d, this program reads version %d", ErrVersion, s.Name, v, slotVersion)
	}
	b = b[:s.SlotSize()]
	if end := len(b) - slotSum; le.Uint32(b[end:]) != checksum(b[:end]) {
		return nil, nil
	}
	numbers := make([]uint64, s.Numbers)
	for i := range numbers {
		numbers[i] = le.Uint64(b[slotHeader+8*i:])
	}
	return numbers, nil
}

// Read returns both slots of the file in dir.
func (s Slots) Read(fs vfs.FS, dir string) (slots [2][]uint64, err error) {
	path := fs.PathJoin(dir, s.Name)
	f, err := fs.Open(path)
	if err != nil {
		return slots, fmt.Errorf("open %s: %w", path, err)
	}
	b, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return slots, fmt.Errorf("read %s: %w", path, err)
	}
	for i := range slots {
		if slots[i], err = s.Decode(b[min(s.At+i*SlotSector, len(b)):]); err != nil {
			return slots, err
		}
	}
	return slots, nil
}

// Create replaces the file by one with the same numbers in both slots.
func (s Slots) Create(fs vfs.FS, dir string, numbers ...uint64) error {
	return Write(fs, fs.PathJoin(dir, s.Name), s.EncodeFile(nil, numbers...))
}

// EncodeFile returns the content of a whole file: the bytes in the parameter before, and then two slots that hold the same
// numbers.
func (s Slots) EncodeFile(before []byte, numbers ...uint64) []byte {
	b := make([]byte, s.At+2*SlotSector)
	copy(b, before)
	copy(b[s.At:], s.Encode(numbers...))
	copy(b[s.At+SlotSector:], s.Encode(numbers...))
	return b
}

// Overwrite writes and fsyncs one slot. After ErrNoSync the content of that slot is unknown.
func (s Slots) Overwrite(f vfs.File, slot int, numbers ...uint64) error {
	if _, err := f.WriteAt(s.Encode(numbers...), int64(s.At+slot*SlotSector)); err != nil {
		return Before(fmt.Errorf("write %s: %w", s.Name, err))
	}
	if err := f.SyncData(); err != nil {
		return fmt.Errorf("sync %s: %w", s.Name, err)
	}
	return nil
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
