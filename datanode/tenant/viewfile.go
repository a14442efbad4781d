package tenant

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"
)

var (
	// ErrDamage means that the stored view is corrupt, other than by a torn last record.
	ErrDamage = errors.New("the node's stored copy of the metadata is damaged")
	// ErrFormat says that a stored view was written by a version that this one doesn't know.
	ErrFormat = errors.New("the node's stored copy of the metadata has an unknown format")
)

// A view is stored in two files: view.base holds a full view, and view.log holds the later changes. Numbers are little
// endian, and sizes are in bytes:
//
//   - Both files start with a header: magic string (8), format version (4), CRC-32C of those two fields (4).
//   - Records follow: body length (4), CRC-32C of the body (4), CRC-32C of those two fields (4), body.
//   - A body is a sequence of frames, each prefixed with its length as a varint.
//
// view.base is replaced atomically, and each record of view.log is fsynced. So only the log's last record can be torn.
const (
	baseName = "view.base"
	logName  = "view.log"

	baseMagic    = "ATOLVIEW"
	logMagic     = "ATOLVLOG"
	fileFormat   = 1
	headerBytes  = 16
	recordBytes  = 12
	recordsMax   = 1 << 30 // The maximum size of a record's body, in bytes.
	diskCategory = vfs.WriteCategoryUnspecified
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendHeader(b []byte, magic string) []byte {
	b = append(b, magic...)
	b = binary.LittleEndian.AppendUint32(b, fileFormat)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[len(b)-12:], castagnoli))
}

func checkHeader(b []byte, magic, name string) error {
	if len(b) < headerBytes || string(b[:8]) != magic ||
		crc32.Checksum(b[:12], castagnoli) != binary.LittleEndian.Uint32(b[12:]) {
		return fmt.Errorf("%w: %s has an invalid header", ErrDamage, name)
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v != fileFormat {
		return fmt.Errorf("%w: %s has format %d, but this program reads format %d", ErrFormat, name, v, fileFormat)
	}
	return nil
}

// appendRecord appends a record of the changes' frames.
func appendRecord(b []byte, frames func(func(*atollpb.ViewFrame) bool)) ([]byte, error) {
	start := len(b)
	b = append(b, make([]byte, recordBytes)...)
	var err error
	for f := range frames {
		b = binary.AppendUvarint(b, uint64(proto.Size(f)))
		b, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend(b, f)
		if err != nil {
			return nil, fmt.Errorf("encode view frame: %w", err)
		}
	}
	body := b[start+recordBytes:]
	if len(body) > recordsMax {
		return nil, fmt.Errorf("encode the metadata: it takes %d bytes, and the limit is %d", len(body), recordsMax)
	}
	header := b[start:]
	binary.LittleEndian.PutUint32(header, uint32(len(body)))
	binary.LittleEndian.PutUint32(header[4:], crc32.Checksum(body, castagnoli))
	binary.LittleEndian.PutUint32(header[8:], crc32.Checksum(header[:8], castagnoli))
	return b, nil
}

// record returns the body of the record at the start of b, and the bytes after it. ok is false if the record is
// incomplete or corrupt.
func record(b []byte) (body, rest []byte, ok bool) {
	if len(b) < recordBytes || crc32.Checksum(b[:8], castagnoli) != binary.LittleEndian.Uint32(b[8:]) {
		return nil, nil, false
	}
	n := int(binary.LittleEndian.Uint32(b))
	if n > len(b)-recordBytes {
		return nil, nil, false
	}
	body = b[recordBytes : recordBytes+n]
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return nil, nil, false
	}
	return body, b[recordBytes+n:], true
}

// addFramesFromRecord adds the frames in a record's body, and calls take for each change that they complete.
func (a *Assembler) addFramesFromRecord(body []byte, take func(*Change) error) error {
	for len(body) > 0 {
		length, lengthBytes := binary.Uvarint(body)
		if lengthBytes <= 0 || length > uint64(len(body)-lengthBytes) {
			return fmt.Errorf("%w: a frame has an invalid length", ErrDamage)
		}
		frame := new(atollpb.ViewFrame)
		if err := proto.Unmarshal(body[lengthBytes:lengthBytes+int(length)], frame); err != nil {
			return fmt.Errorf("%w: decode a frame: %w", ErrDamage, err)
		}
		change, err := a.Add(frame)
		if change != nil {
			err = take(change)
		}
		if err != nil {
			return err
		}
		body = body[lengthBytes+int(length):]
	}
	return nil
}

// load reads the stored view, or returns nil if there is none. dirty reports that the log is not empty.
func load(fsys vfs.FS, dir string) (v *View, dirty bool, err error) {
	base, err := readFile(fsys, fsys.PathJoin(dir, baseName))
	if err != nil || base == nil {
		return nil, false, err
	}
	v, err = decodeBase(base)
	if err != nil {
		return nil, false, err
	}
	log, err := readFile(fsys, fsys.PathJoin(dir, logName))
	if err != nil || log == nil {
		return v, false, err
	}
	v, err = replay(v, log)
	return v, len(log) > headerBytes, err
}

func decodeBase(b []byte) (*View, error) {
	if err := checkHeader(b, baseMagic, baseName); err != nil {
		return nil, err
	}
	b = b[headerBytes:]
	var a Assembler
	var v *View
	for len(b) > 0 {
		body, rest, ok := record(b)
		if !ok || v != nil {
			return nil, fmt.Errorf("%w: %s", ErrDamage, baseName)
		}
		err := a.addFramesFromRecord(body, func(c *Change) (err error) {
			v, err = v.apply(c)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", baseName, err)
		}
		b = rest
	}
	if v == nil {
		return nil, fmt.Errorf("%w: %s is incomplete", ErrDamage, baseName)
	}
	return v, nil
}

// replay applies the changes in b, the content of view.log, to v. It skips the changes that v already includes.
func replay(v *View, b []byte) (*View, error) {
	if err := checkHeader(b, logMagic, logName); err != nil {
		return nil, err
	}
	for at := headerBytes; at < len(b); {
		body, rest, ok := record(b[at:])
		if !ok {
			if wholeRecordIn(b[at+1:]) {
				return nil, fmt.Errorf("%w: %s is corrupt at offset %d", ErrDamage, logName, at)
			}
			return v, nil // The last write was torn. Its view never became current, so dropping it is safe.
		}
		var a Assembler
		err := a.addFramesFromRecord(body, func(c *Change) (err error) {
			v, err = v.apply(c)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", logName, err)
		}
		at = len(b) - len(rest)
	}
	return v, nil
}

// wholeRecordIn reports whether a valid record starts anywhere in b. Each record is fsynced before the next is written.
// So a valid record after an invalid record proves corruption, and rules out a torn write.
func wholeRecordIn(b []byte) bool {
	for i := range b {
		body, _, ok := record(b[i:])
		if ok && len(body) > 0 {
			return true
		}
	}
	return false
}

// readFile returns the content of a file, nil if there is none.
func readFile(fsys vfs.FS, name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("stat %s: %w", name, err)
	}
	b := make([]byte, st.Size())
	if _, err := io.ReadFull(f, b); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return b, nil
}

// writeBase atomically replaces view.base with the full view v, and returns the file's size.
func writeBase(fsys vfs.FS, dir string, v *View) (int64, error) {
	size := int64(headerBytes)
	f, err := diskfile.Replace(fsys, fsys.PathJoin(dir, baseName), func(w io.Writer) error {
		if _, err := w.Write(appendHeader(nil, baseMagic)); err != nil {
			return err
		}
		var b []byte
		for frame := range v.FullChange().Frames() {
			var err error
			b, err = appendRecord(b[:0], func(yield func(*atollpb.ViewFrame) bool) { yield(frame) })
			if err != nil {
				return err
			}
			if _, err := w.Write(b); err != nil {
				return err
			}
			size += int64(len(b))
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return size, f.Close()
}

// newLog replaces view.log with an empty log, and returns the file open for appending.
func newLog(fsys vfs.FS, dir string) (vfs.File, error) {
	return diskfile.Replace(fsys, fsys.PathJoin(dir, logName), func(w io.Writer) error {
		_, err := w.Write(appendHeader(nil, logMagic))
		return err
	})
}

// WriteView durably stores a view in dir, where ReadView can read it.
func WriteView(fsys vfs.FS, dir string, v *View) error {
	_, err := writeBase(fsys, dir, v)
	return err
}

// ReadView reads the stored view without modifying any file. It returns nil if no view is stored. The errors are
// ErrDamage, ErrFormat and filesystem errors.
func ReadView(fsys vfs.FS, dir string) (*View, error) {
	v, _, err := load(fsys, dir)
	return v, err
}

// Owns reports whether this package creates a file of that name in a data node's directory.
func Owns(name string) bool {
	name = strings.TrimSuffix(name, ".tmp")
	return slices.Contains([]string{baseName, logName, reserveName, abandonedDir}, name)
}
