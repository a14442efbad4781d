package pebblecheck

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"
)

// Pebble treats the first invalid chunk of a MANIFEST as a torn tail. It continues with the state before that chunk,
// and deletes the sstables that only later records mention. If the invalid chunk lies within the size that is known to
// be fsynced (see manifest_sync.go), it is corruption instead, and must be detected before Pebble opens the directory.
//
// A MANIFEST is a sequence of blocks, and each record consists of one or more chunks. A chunk is a checksum (4 bytes,
// little endian), a length (2 bytes), a type (1 byte) and the data. It never crosses the end of a block.
const (
	manifestBlock  = 32 << 10
	manifestHeader = 7
	chunkTypeMax   = 4
)

// CheckManifest returns a *replog.Damage if the directory's MANIFEST is damaged.
func CheckManifest(fs vfs.FS, dir string, syncs *ManifestSyncs) error {
	if _, err := fs.Stat(dir); err != nil {
		return fmt.Errorf("open pebble: %w", err)
	}
	value, err := atomicfs.ReadMarker(fs, dir, "manifest")
	if err != nil {
		return fmt.Errorf("find the manifest of %s: %w", dir, err)
	}
	if value == "" {
		return nil
	}
	name := fs.PathJoin(dir, value)
	f, err := fs.Open(name, vfs.SequentialReadsOption)
	if oserror.IsNotExist(err) {
		return fmt.Errorf("%w: manifest: %w", ErrDamage, err)
	}
	if err != nil {
		return fmt.Errorf("open the manifest: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	at := 0
	for at < len(b) {
		if room := manifestBlock - at%manifestBlock; room < manifestHeader {
			at += room
			continue
		}
		n := chunkAt(b, at)
		if n == 0 {
			break
		}
		at += n
	}
	number, _ := ManifestNumber(value)
	// Pebble writes the marker file that names a MANIFEST only after the MANIFEST's first fsync, so an invalid first
	// chunk is always corruption.
	if synced := max(syncs.syncedSize(number), 1); uint64(at) < synced {
		return fmt.Errorf("%w: %w", ErrDamage, &replog.Damage{
			File: name, Offset: int64(at), What: fmt.Sprintf("the manifest is corrupt within its first %d bytes, which had been fsynced", synced),
		})
	}
	return nil
}

// chunkAt returns the length, including the header, of the chunk at offset at, or 0 if there is no valid chunk.
func chunkAt(b []byte, at int) int {
	room := min(manifestBlock-at%manifestBlock, len(b)-at)
	if room < manifestHeader {
		return 0
	}
	n := manifestHeader + int(binary.LittleEndian.Uint16(b[at+4:]))
	if kind := b[at+6]; kind == 0 || kind > chunkTypeMax || n > room {
		return 0
	}
	sum := crc32.Checksum(b[at+6:at+n], castagnoli)
	if binary.LittleEndian.Uint32(b[at:]) != (sum>>15|sum<<17)+0xa282ead8 { // Pebble stores the CRC in this masked form.
		return 0
	}
	return n
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
