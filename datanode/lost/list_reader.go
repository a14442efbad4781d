package lost

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/rpc/atomicfile"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// State says what has happened to a listed key in the cluster since the write was lost.
type State uint8

// These numbers are stored on disk, and must not change.
const (
	Unchanged State = 0 // No client has changed the key, so it can be written back.
	Changed   State = 1
	Unknown   State = 2 // No log of the group reaches back far enough to tell, or the namespace has moved.
	Restored  State = 3 // The cluster has the listed value again.
	// No client was told of the write's success, so it is not lost. Changes of the key are not tracked.
	Unacknowledged State = 4
)

// String returns the state's name in the API.
func (s State) String() string {
	return [...]string{"unchanged", "changed", "unknown", "restored", "unacknowledged"}[min(s, Unacknowledged)]
}

// ErrDamage means that a list's files are corrupt.
var ErrDamage = errors.New("the list of lost writes is damaged")

// List is an opened list of lost writes. It is not safe for concurrent use.
type List struct {
	About Summary
	// Seen is the last entry of the primary's log that the keys' states reflect.
	Seen Position

	fs     vfs.FS
	dir    string
	index  []byte
	states []byte
	file   vfs.File

	unverified bool // No log continues at Seen, so State and Count treat the Unchanged keys as Unknown. It is not stored.
}

// Read returns the summary of the list in dir, without opening its other files.
func Read(fs vfs.FS, dir string) (a Summary, err error) {
	b, err := diskfile.Read(fs, fs.PathJoin(dir, listFile))
	if err != nil {
		return a, err
	}
	if err := json.Unmarshal(b, &a); err != nil || a.Format == format && !atomicfile.Sealed(&a, &a.Checksum) {
		return a, fmt.Errorf("%w: %s", ErrDamage, fs.PathJoin(dir, listFile))
	}
	if a.Format != format {
		return a, fmt.Errorf("%s has format %d, this program reads format %d", fs.PathJoin(dir, listFile), a.Format, format)
	}
	return a, nil
}

// Open opens the list in dir. The caller must close it.
func Open(fs vfs.FS, dir string) (*List, error) {
	l := &List{fs: fs, dir: dir}
	var err error
	if l.About, err = Read(fs, dir); err != nil {
		return nil, err
	}
	if l.index, err = readChecked(fs, fs.PathJoin(dir, indexFile)); err != nil {
		return nil, err
	}
	if uint64(len(l.index)) != l.About.Keys*indexEntry {
		return nil, fmt.Errorf("%w: %s", ErrDamage, fs.PathJoin(dir, indexFile))
	}
	if err := l.readState(); err != nil {
		return nil, err
	}
	l.file, err = fs.Open(fs.PathJoin(dir, keysFile))
	return l, err
}

// readState loads the keys' states. If the file is missing or damaged, all keys start as Unchanged. The next refresh
// then recomputes their states from the primary's log.
func (l *List) readState() error {
	l.Seen, l.states = l.About.Fork, make([]byte, l.Len())
	b, err := readChecked(l.fs, l.fs.PathJoin(l.dir, stateFile))
	if oserror.IsNotExist(err) || errors.Is(err, ErrDamage) {
		return nil
	}
	if err == nil && len(b) == positionBytes+len(l.states) {
		l.Seen = Position{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint32(b[8:])}
		copy(l.states, b[positionBytes:])
	}
	return err
}

const positionBytes = 8 + 4

// Save writes the keys' states and Seen to disk atomically.
func (l *List) Save() error {
	b := binary.LittleEndian.AppendUint64(make([]byte, 0, positionBytes+len(l.states)+4), l.Seen.Index)
	b = append(binary.LittleEndian.AppendUint32(b, l.Seen.Sum), l.states...)
	b = binary.LittleEndian.AppendUint32(b, replog.Checksum(b))
	return diskfile.Write(l.fs, l.fs.PathJoin(l.dir, stateFile), b)
}

// Close closes the list's file.
func (l *List) Close() error { return l.file.Close() }

// Len returns the number of keys in the list.
func (l *List) Len() int { return len(l.index) / indexEntry }

// Hash returns the hash of key i.
func (l *List) Hash(i int) uint64 { return binary.LittleEndian.Uint64(l.index[i*indexEntry+8:]) }

// State returns the state of key i.
func (l *List) State(i int) State {
	if l.unverified && State(l.states[i]) == Unchanged {
		return Unknown
	}
	return State(l.states[i])
}

// SetState changes the state of key i in memory. Save persists it.
func (l *List) SetState(i int, s State) { l.states[i] = byte(s) }

// Count returns the number of keys in state s.
func (l *List) Count(s State) (count int) {
	for i := range l.states {
		if l.State(i) == s {
			count++
		}
	}
	return count
}

// MarkUnchangedKeys sets each Unchanged key to state s if the predicate accepts the key's hash.
func (l *List) MarkUnchangedKeys(s State, in func(hash uint64) bool) {
	for i := range l.states {
		if State(l.states[i]) == Unchanged && in(l.Hash(i)) {
			l.states[i] = byte(s)
		}
	}
}

// UnchangedHashes returns the hashes of the Unchanged keys, ascending.
func (l *List) UnchangedHashes() []uint64 {
	list := make([]uint64, 0, len(l.states))
	for i := range l.states {
		if State(l.states[i]) == Unchanged {
			list = append(list, l.Hash(i))
		}
	}
	slices.Sort(list)
	return list
}

// Key reads key i from disk. It reads the key's value too if value is true.
func (l *List) Key(i int, value bool) (k Key, err error) {
	at := int64(binary.LittleEndian.Uint64(l.index[i*indexEntry:]))
	var h [recordHeader]byte
	if err := l.readAt(h[:], at); err != nil {
		return k, err
	}
	head, size := uint64(binary.LittleEndian.Uint32(h[:])), binary.LittleEndian.Uint64(h[4:])
	if uint64(at)+recordHeader+head > l.About.Bytes || size > l.About.Bytes || head < headFixed {
		return k, l.corruptionError(at)
	}
	b := make([]byte, head)
	if err := l.readAt(b, at+recordHeader); err != nil {
		return k, err
	}
	if replog.Checksum(b) != binary.LittleEndian.Uint32(h[12:]) {
		return k, l.corruptionError(at)
	}
	f := func(i int) uint64 { return binary.LittleEndian.Uint64(b[3+8*i:]) }
	k = Key{What: Change(b[0]), Type: b[1], DB: int(b[2]), Namespace: f(0), Index: f(1), TimeMS: int64(f(2)), ExpireMS: int64(f(3)), Bytes: size, Name: b[headFixed:]}
	if !value {
		return k, nil
	}
	k.Value = make([]byte, size)
	if err := l.readAt(k.Value, at+recordHeader+int64(head)); err != nil {
		return k, err
	}
	if replog.Checksum(k.Value) != binary.LittleEndian.Uint32(h[16:]) {
		return k, l.corruptionError(at)
	}
	return k, nil
}

// headFixed is the size in bytes of the fields before the key's name in a record's head.
const headFixed = 3 + 4*8

func (l *List) readAt(b []byte, at int64) error {
	if len(b) == 0 {
		return nil
	}
	if n, err := l.file.ReadAt(b, at); n < len(b) {
		if err == nil || errors.Is(err, io.EOF) {
			return l.corruptionError(at)
		}
		return err
	}
	return nil
}

func (l *List) corruptionError(at int64) error {
	return fmt.Errorf("%w: %s is corrupt at byte %d", ErrDamage, l.fs.PathJoin(l.dir, keysFile), at)
}

// readChecked reads a file that ends with the CRC-32C of its content, and returns the verified content.
func readChecked(fs vfs.FS, path string) ([]byte, error) {
	b, err := diskfile.Read(fs, path)
	if err != nil {
		return nil, err
	}
	end := len(b) - 4
	if end < 0 || replog.Checksum(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return nil, fmt.Errorf("%w: %s", ErrDamage, path)
	}
	return b[:end], nil
}
