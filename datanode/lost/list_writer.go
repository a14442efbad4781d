package lost

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	listFile  = "list.json"
	keysFile  = "keys"
	indexFile = "index"
	stateFile = "state"

	format = 1

	// A record in the keys file starts with the lengths of its head (4 bytes) and value (8 bytes), and the CRC-32C of
	// each (4 bytes each), all little endian. The head, with the key's metadata and name, and the value follow.
	recordHeader = 4 + 8 + 4 + 4
	indexEntry   = 8 + 8 // A record's offset and its key's hash, little endian.
)

// Change is the kind of a lost write.
type Change uint8

// These numbers are stored on disk, and must not change.
const (
	Written Change = 1
	Removed Change = 2
	Emptied Change = 3 // The whole database was flushed, or swapped with another database.
)

// String returns the change's name in the API.
func (w Change) String() string {
	return [...]string{"", "written", "removed", "emptied"}[min(w, Emptied)]
}

// Key is one key in a list of lost writes.
type Key struct {
	Namespace uint64
	DB        int
	Name      []byte
	What      Change
	Type      uint8  // The value's store.Type.
	Index     uint64 // The index of the last log entry that changed the key.
	TimeMS    int64  // The time of that entry, in Unix milliseconds.
	ExpireMS  int64  // The key's expiry time in Unix milliseconds, or 0 if it has none.
	Bytes     uint64 // The length of the value, even if Value was not read.
	Value     []byte // The value in the format of Redis' DUMP.
}

// Position identifies a log entry by its index and the CRC-32C of its body.
type Position struct {
	Index uint64 `json:"index"`
	Sum   uint32 `json:"sum"`
}

// Summary describes a list. It is the content of list.json.
type Summary struct {
	Format     int         `json:"format"`
	NodeID     string      `json:"node_id"`
	MadeMs     int64       `json:"made_ms"` // When the list was built, in Unix milliseconds.
	Reason     string      `json:"reason"`
	Fork       Position    `json:"fork"`       // The last entry that this node's log shared with the primary's.
	LastIndex  uint64      `json:"last_index"` // The last index in this node's log.
	Keys       uint64      `json:"keys"`
	Bytes      uint64      `json:"bytes"` // The size of the keys file.
	Namespaces []Namespace `json:"namespaces"`
	Save       string      `json:"save,omitempty"` // If the list is incomplete, the name of the save that has all rows.
	Checksum   string      `json:"checksum"`       // CRC-32C in hex of the summary with this field empty.
	// PlacedBy has, by namespace, the move that had brought it to the group when the writes were lost. It omits namespaces
	// that had never moved. Since cluster format version 4.
	PlacedBy map[uint64]uint64 `json:"placed_by,omitempty"`
	// AbandonedShards has the namespace of each shard that only an abandoned branch of the metadata knew, or whose split a promotion
	// has undone. Since cluster format version 5.
	AbandonedShards map[uint64]uint64 `json:"abandoned_shards,omitempty"`

	unacknowledged uint64 // The number of keys in that state. It is not stored, and only set for a new list.
}

// Namespace is the number of keys that a list has from one namespace.
type Namespace struct {
	ID   uint64 `json:"id"`
	Keys uint64 `json:"keys"`
}

// Writer builds a list in a new directory. The caller must call Close or Abort.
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

// Create starts a list in dir, and removes anything that dir contained.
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

// Add appends a key. hash is the store.Edit hash by which the primary reports changes of the key.
func (w *Writer) Add(k *Key, hash uint64) error {
	w.head = k.appendHead(w.head[:0])
	var b [recordHeader]byte
	binary.LittleEndian.PutUint32(b[:], uint32(len(w.head)))
	binary.LittleEndian.PutUint64(b[4:], uint64(len(k.Value)))
	binary.LittleEndian.PutUint32(b[12:], replog.Checksum(w.head))
	binary.LittleEndian.PutUint32(b[16:], replog.Checksum(k.Value))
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

// Len returns the number of keys added so far.
func (w *Writer) Len() int { return len(w.index) / indexEntry }

// Close writes the index and the summary, fsyncs the list, and returns the completed summary. The caller fsyncs the
// parent directory.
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
	sealed := binary.LittleEndian.AppendUint32(w.index, replog.Checksum(w.index))
	if err := diskfile.Write(w.fs, w.fs.PathJoin(w.dir, indexFile), sealed); err != nil {
		return about, err
	}
	return about, diskfile.Write(w.fs, w.fs.PathJoin(w.dir, listFile), b)
}

// Abort closes the Writer and removes the unfinished list.
func (w *Writer) Abort() error { return errors.Join(w.file.Close(), w.fs.RemoveAll(w.dir)) }
