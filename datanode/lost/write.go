package lost

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	listFile  = "list.json"
	keysFile  = "keys"
	indexFile = "index"
	stateFile = "state"

	format = 1

	// A key's record is the lengths of head (4 bytes) and value (8), the CRC-32C of each (4), little endian, and then both.
	recordHeader = 4 + 8 + 4 + 4
	indexEntry   = 8 + 8 // offset and hash, little endian
)

// Change is what happened to a key on the only node that had the write.
type Change uint8

// The numbers are part of the format.
const (
	Written Change = 1
	Removed Change = 2
	Emptied Change = 3 // the whole database, or it has changed places with another one
)

// String is the name in the API.
func (w Change) String() string {
	return [...]string{"", "written", "removed", "emptied"}[min(w, Emptied)]
}

// Key is one key of a list.
type Key struct {
	Namespace uint64
	DB        int
	Name      []byte
	What      Change
	Type      uint8  // of the value, as the store counts them
	Index     uint64 // of the last entry that has changed it
	TimeMS    int64  // of that entry, in Unix milliseconds
	ExpireMS  int64  // of the value, in Unix milliseconds; 0: none
	Bytes     uint64 // of Value
	Value     []byte // in the form of DUMP
}

// Position is an entry of the cluster's log, with the CRC-32C of its body.
type Position struct {
	Index uint64 `json:"index"`
	Sum   uint32 `json:"sum"`
}

// Summary describes a list.
type Summary struct {
	Format     int         `json:"format"`
	NodeID     string      `json:"node_id"`
	MadeMs     int64       `json:"made_ms"` // Unix milliseconds
	Reason     string      `json:"reason"`
	Fork       Position    `json:"fork"`       // the last entry that the cluster has too
	LastIndex  uint64      `json:"last_index"` // of the node's log
	Keys       uint64      `json:"keys"`
	Bytes      uint64      `json:"bytes"` // of the file of the keys
	Namespaces []Namespace `json:"namespaces"`
	Save       string      `json:"save,omitempty"` // of all rows, beside the list, where that hasn't all
	Checksum   string      `json:"checksum"`       // CRC-32C in hex of the record with an empty checksum
}

// Namespace is how many keys of a list are of one.
type Namespace struct {
	ID   uint64 `json:"id"`
	Keys uint64 `json:"keys"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Writer makes a list in a directory that it makes anew. Close or Abort ends it.
type Writer struct {
	fs     vfs.FS
	dir    string
	file   vfs.File
	out    *bufio.Writer
	at     uint64
	index  []byte
	counts map[uint64]uint64
	head   []byte
}

// Create begins a list.
func Create(fs vfs.FS, dir string) (*Writer, error) {
	if err := errors.Join(fs.RemoveAll(dir), fs.MkdirAll(dir, 0o700)); err != nil {
		return nil, fmt.Errorf("list lost writes: %w", err)
	}
	f, err := fs.Create(fs.PathJoin(dir, keysFile), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("list lost writes: %w", err)
	}
	return &Writer{fs: fs, dir: dir, file: f, out: bufio.NewWriterSize(f, 256<<10), counts: make(map[uint64]uint64)}, nil
}

// Add appends a key, whose hash is what others compare.
func (w *Writer) Add(k *Key, hash uint64) error {
	w.head = k.appendHead(w.head[:0])
	var b [recordHeader]byte
	binary.LittleEndian.PutUint32(b[:], uint32(len(w.head)))
	binary.LittleEndian.PutUint64(b[4:], uint64(len(k.Value)))
	binary.LittleEndian.PutUint32(b[12:], crc32.Checksum(w.head, castagnoli))
	binary.LittleEndian.PutUint32(b[16:], crc32.Checksum(k.Value, castagnoli))
	for _, part := range [...][]byte{b[:], w.head, k.Value} {
		if _, err := w.out.Write(part); err != nil {
			return fmt.Errorf("list lost writes: %w", err)
		}
	}
	w.index = binary.LittleEndian.AppendUint64(w.index, w.at)
	w.index = binary.LittleEndian.AppendUint64(w.index, hash)
	w.at += uint64(recordHeader + len(w.head) + len(k.Value))
	w.counts[k.Namespace]++
	return nil
}

func (k *Key) appendHead(b []byte) []byte {
	b = append(b, byte(k.What), k.Type, byte(k.DB))
	for _, v := range [...]uint64{k.Namespace, k.Index, uint64(k.TimeMS), uint64(k.ExpireMS)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return append(b, k.Name...)
}

// Len returns how many keys there are.
func (w *Writer) Len() int { return len(w.index) / indexEntry }

// Close makes the list whole, and fsyncs it. The caller fsyncs the directory that it is in.
func (w *Writer) Close(about Summary) (Summary, error) {
	if err := w.out.Flush(); err != nil {
		return about, errors.Join(fmt.Errorf("list lost writes: %w", err), w.file.Close())
	}
	if err := errors.Join(w.file.Sync(), w.file.Close()); err != nil {
		return about, fmt.Errorf("list lost writes: %w", err)
	}
	about.Format, about.Keys, about.Bytes, about.Namespaces = format, uint64(w.Len()), w.at, nil
	for id, n := range w.counts {
		about.Namespaces = append(about.Namespaces, Namespace{id, n})
	}
	slices.SortFunc(about.Namespaces, func(a, b Namespace) int { return int(b.Keys) - int(a.Keys) })
	if err := atomicfile.Seal(&about, &about.Checksum); err != nil {
		return about, err
	}
	b, err := json.Marshal(about)
	if err != nil {
		return about, err
	}
	sealed := binary.LittleEndian.AppendUint32(w.index, crc32.Checksum(w.index, castagnoli))
	err = diskfile.Write(w.fs, w.fs.PathJoin(w.dir, indexFile), sealed)
	if err == nil {
		err = diskfile.Write(w.fs, w.fs.PathJoin(w.dir, listFile), b)
	}
	return about, err
}

// Abort ends a list that isn't to be.
func (w *Writer) Abort() error { return errors.Join(w.file.Close(), w.fs.RemoveAll(w.dir)) }
