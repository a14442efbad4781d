package consensus

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"os"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// bbolt memory-maps its file and trusts the pointers in its pages, so a corrupt page can make it read arbitrary memory
// or crash the process. This file therefore validates everything that bbolt would follow before bbolt opens the file.
//
// A bbolt file consists of pages, numbered from 0. Numbers are little-endian, and the sizes below are in bytes. Pages 0
// and 1 are meta pages, which are written alternately. All other reachable pages are B+tree nodes.
//
//   - Meta page: header (16), magic (4), version (4), page size (4), flags (4), root (8), sequence (8), freelist (8),
//     page count (8), transaction id (8), FNV-1a of the fields from magic on (8).
//   - Tree page: page number (8), kind (2), element count (2), number of overflow pages (4), then the elements of 16
//     bytes each, then their data without gaps.
//   - Branch element: offset of the key from the element (4), key length (4), child page (8).
//   - Leaf element: flags (4), offset of the key (4), key length (4), length of the value after the key (4).
//
// The values in the root tree are buckets: root page (8) and sequence (8). If the root page is 0, the bucket's only
// page follows inline.
const (
	metaMagic   = 0xED0CDAED
	metaVersion = 2
	metaBytes   = 80

	pageBytes   = 16 // size of a page header, and of an element
	kindBranch  = 1
	kindLeaf    = 2
	kindFree    = 16
	bucketBytes = 16
	bucketFlag  = 1
	noFreelist  = math.MaxUint64
	pageSizeMax = 1 << 16
)

type boltMeta struct {
	valid                bool
	at                   int64 // offset in the file
	pageSize, pages, txn int64
	root, freelist       uint64
}

// metaReader is the part of *os.File that newestMeta uses.
type metaReader interface {
	io.ReaderAt
	Name() string
	Stat() (os.FileInfo, error)
}

func readMeta(f metaReader, at int64) (m boltMeta, err error) {
	m.at = at
	var b [metaBytes]byte
	if _, err := f.ReadAt(b[:], at); err != nil {
		return m, err
	}
	le, sum := binary.LittleEndian, fnv.New64a()
	_, _ = sum.Write(b[16:72]) // a hash never fails
	m.pageSize, m.root, m.freelist = int64(le.Uint32(b[24:])), le.Uint64(b[32:]), le.Uint64(b[48:])
	m.pages, m.txn = int64(le.Uint64(b[56:])), int64(le.Uint64(b[64:]))
	m.valid = le.Uint32(b[16:]) == metaMagic && le.Uint32(b[20:]) == metaVersion && sum.Sum64() == le.Uint64(b[72:])
	return m, nil
}

// newestMeta returns the newest meta page. It fails if that page is corrupt, because bbolt would silently fall back to
// the previous transaction and lose writes that Raft considers durable. It also fails if the file is shorter than the
// page says. stale reports that the older meta page is corrupt, which the next transaction repairs.
func newestMeta(f metaReader) (newest boltMeta, stale bool, err error) {
	info, err := f.Stat()
	if err != nil {
		return newest, false, fmt.Errorf("open raft log: %w", err)
	}
	var metas [2]boltMeta
	for i := range metas {
		at := int64(i) * int64(os.Getpagesize())
		if i == 1 && metas[0].valid {
			at = metas[0].pageSize
		}
		if metas[i], err = readMeta(f, at); errors.Is(err, io.EOF) {
			return newest, false, fmt.Errorf("%w: %s is truncated: it has only %d bytes", ErrDamage, f.Name(), info.Size())
		} else if err != nil {
			return newest, false, fmt.Errorf("open raft log: %w", err)
		}
	}
	newest, other := metas[0], metas[1]
	if !newest.valid || other.valid && other.txn > newest.txn {
		newest, other = other, newest
	}
	switch {
	case !newest.valid:
		err = fmt.Errorf("%w: both meta pages of %s are broken", ErrDamage, f.Name())
	case !other.valid && other.txn != newest.txn-1:
		err = fmt.Errorf("%w: a meta page of %s is broken, and may be the newest", ErrDamage, f.Name())
	case newest.pageSize < metaBytes || newest.pageSize > pageSizeMax || newest.pages < 0 || newest.pages > math.MaxInt64/pageSizeMax:
		err = fmt.Errorf("%w: %s has an invalid size in its header: %d pages of %d bytes", ErrDamage, f.Name(), newest.pages, newest.pageSize)
	case info.Size() < newest.pageSize*newest.pages:
		err = fmt.Errorf("%w: %s is truncated: it has %d of %d bytes", ErrDamage, f.Name(), info.Size(), newest.pageSize*newest.pages)
	}
	return newest, !other.valid, err
}

// content summarises what checkPages found in a bbolt file.
type content struct {
	hasBuckets bool        // Raft's buckets exist
	stale      bool        // the older meta page is corrupt
	ranges     indexRanges // the indexes of the log entries
}

// checkPages validates every page that bbolt can reach. The file must have exactly Raft's two buckets, or none if the
// process was killed before it created them.
func checkPages(path string) (c content, err error) {
	f, err := os.Open(path)
	if err != nil {
		return c, fmt.Errorf("open raft log: %w", err)
	}
	defer f.Close()
	meta, stale, err := newestMeta(f)
	c.stale = stale
	if err != nil {
		return c, err
	}
	w := pages{f: f, boltMeta: meta, seen: make([]bool, meta.pages)}
	var buckets []string
	err = w.checkTree(meta.root, func(flags uint32, name, value []byte) error {
		if flags != bucketFlag || len(value) < bucketBytes {
			return errors.New("the root page holds a value that is not a bucket")
		}
		buckets = append(buckets, string(name))
		return w.checkBucket(string(name), value)
	})
	if err == nil && len(buckets) > 0 && (len(buckets) != 2 || buckets[0] != "conf" || buckets[1] != "logs") {
		err = fmt.Errorf("the file has unexpected buckets: %q", buckets)
	}
	if err == nil && meta.freelist != noFreelist {
		// This store doesn't write a freelist, but a new file, or a file that another tool has opened, may have one.
		err = w.checkFreelist(meta.freelist)
	}
	if _, ioFailed := errors.AsType[*os.PathError](err); err != nil && !ioFailed {
		err = fmt.Errorf("%w: pages of %s are broken: %w", ErrDamage, path, err)
	}
	c.hasBuckets, c.ranges = len(buckets) > 0, w.ranges
	return c, err
}

// pages holds the state of a traversal of a bbolt file.
type pages struct {
	f *os.File
	boltMeta
	seen   []bool
	ranges indexRanges
}

// leaf is called for each key of a tree. The slices are valid only until it returns.
type leaf func(flags uint32, key, value []byte) error

func (w *pages) checkBucket(name string, value []byte) error {
	plain := func(flags uint32, key, _ []byte) error {
		if flags != 0 || name == "logs" && len(key) != 8 {
			return fmt.Errorf("bucket %q holds an invalid key of %d bytes with flags %#x", name, len(key), flags)
		}
		if name == "logs" {
			w.ranges.add(binary.BigEndian.Uint64(key))
		}
		return nil
	}
	if root := binary.LittleEndian.Uint64(value); root != 0 {
		return w.checkTree(root, plain)
	}
	_, err := w.checkElements(value[bucketBytes:], span{}, true, plain)
	return err
}

// span is the range of keys that a page may hold. low is inclusive; high is exclusive, or nil for no upper bound.
type span struct {
	low, high []byte
}

func (w *pages) checkTree(root uint64, take leaf) error {
	b, err := w.read(root)
	if err != nil {
		return err
	}
	return w.checkPage(root, b, span{}, true, take)
}

func (w *pages) checkPage(id uint64, b []byte, s span, isRoot bool, take leaf) error {
	children, err := w.checkElements(b, s, isRoot, take)
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	for i, c := range children {
		inner := span{low: c.key, high: s.high}
		if i+1 < len(children) {
			inner.high = children[i+1].key
		}
		b, err := w.read(c.page)
		if err == nil {
			err = w.checkPage(c.page, b, inner, false, take)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// read reads a page with its overflow pages. It fails if any of them has been read before.
func (w *pages) read(id uint64) ([]byte, error) {
	if id < 2 || id >= uint64(w.pages) {
		return nil, fmt.Errorf("a reference to page %d is invalid in a file of %d pages", id, w.pages)
	}
	b := make([]byte, w.pageSize)
	if _, err := w.f.ReadAt(b, int64(id)*w.pageSize); err != nil {
		return nil, &os.PathError{Op: "read", Path: w.f.Name(), Err: err}
	}
	more := int64(binary.LittleEndian.Uint32(b[12:]))
	if own := binary.LittleEndian.Uint64(b); own != id || more >= w.pages-int64(id) {
		return nil, fmt.Errorf("page %d has an invalid header: page id %d, with %d overflow pages", id, own, more)
	}
	for i := id; i <= id+uint64(more); i++ {
		if w.seen[i] {
			return nil, fmt.Errorf("page %d is used twice", i)
		}
		w.seen[i] = true
	}
	if more == 0 {
		return b, nil
	}
	b = make([]byte, w.pageSize*(1+more))
	if _, err := w.f.ReadAt(b, int64(id)*w.pageSize); err != nil {
		return nil, &os.PathError{Op: "read", Path: w.f.Name(), Err: err}
	}
	return b, nil
}

// checkFreelist validates the freelist page, which is a header (16 bytes) followed by page numbers (8 bytes each). If the count
// doesn't fit in the header, the first number is the count.
func (w *pages) checkFreelist(id uint64) error {
	b, err := w.read(id)
	if err != nil {
		return err
	}
	le := binary.LittleEndian
	kind, count, ids := le.Uint16(b[8:]), uint64(le.Uint16(b[10:])), b[pageBytes:]
	if count == math.MaxUint16 {
		count, ids = le.Uint64(ids), ids[8:]
	}
	if kind != kindFree || count > uint64(len(ids)/8) {
		return fmt.Errorf("the freelist page %d is invalid: it has type %d, and lists %d free pages", id, kind, count)
	}
	for ; count > 0; count, ids = count-1, ids[8:] {
		free := le.Uint64(ids)
		if free < 2 || free >= uint64(w.pages) || w.seen[free] {
			return fmt.Errorf("page %d of %d is listed as free, but is out of range, in use or listed twice", free, w.pages)
		}
		w.seen[free] = true
	}
	return nil
}

type child struct {
	key  []byte
	page uint64
}

// checkElements validates the elements of one page. It returns the children of a branch page, and calls take for each
// element of a leaf page.
func (w *pages) checkElements(b []byte, s span, isRoot bool, take leaf) (children []child, err error) {
	if len(b) < pageBytes {
		return nil, fmt.Errorf("it is too short, at %d bytes", len(b))
	}
	le := binary.LittleEndian
	kind, count := le.Uint16(b[8:]), int(le.Uint16(b[10:]))
	if kind != kindBranch && kind != kindLeaf || count == 0 && (kind == kindBranch || !isRoot) {
		return nil, fmt.Errorf("it has an invalid header: type %d, with %d elements", kind, count)
	}
	next := uint64(pageBytes * (1 + count)) // expected offset of the next element's data
	if next > uint64(len(b)) {
		return nil, fmt.Errorf("its %d elements don't fit in the page", count)
	}
	var last []byte
	for i := range count {
		at := pageBytes * (1 + i)
		e := b[at : at+pageBytes]
		flags, where, keyLen, valueLen := le.Uint32(e), le.Uint32(e[4:]), le.Uint32(e[8:]), le.Uint32(e[12:])
		if kind == kindBranch {
			where, keyLen, valueLen = le.Uint32(e), le.Uint32(e[4:]), 0
		}
		end := next + uint64(keyLen) + uint64(valueLen)
		if uint64(at)+uint64(where) != next || keyLen == 0 || end > uint64(len(b)) {
			return nil, fmt.Errorf("element %d is out of bounds: it has %d + %d bytes at offset %d", i, keyLen, valueLen, where)
		}
		key, value := b[next:next+uint64(keyLen)], b[next+uint64(keyLen):end]
		next = end
		if last != nil && bytes.Compare(last, key) >= 0 || bytes.Compare(key, s.low) < 0 || s.high != nil && bytes.Compare(key, s.high) >= 0 {
			return nil, fmt.Errorf("key %d is out of order", i)
		}
		last = key
		if kind == kindBranch {
			children = append(children, child{key: key, page: le.Uint64(e[8:])})
		} else if err := take(flags, key, value); err != nil {
			return nil, err
		}
	}
	return children, nil
}

// readBolt opens a store read-only and reads all of it. It calls take with each log entry and the error from reading
// that entry, until take returns false. The returned error covers everything except the log entries.
func readBolt(path string, take func(*raft.Log, error) bool) (c content, err error) {
	c, err = checkPages(path)
	if err != nil || !c.hasBuckets {
		return c, err
	}
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{ReadOnly: true, Timeout: time.Second}})
	if err != nil {
		return c, fmt.Errorf("open raft log: %w", err)
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	for _, key := range [...]string{termKey, "LastVoteTerm", "LastVoteCand"} { // the keys that hashicorp/raft stores
		if _, err := (checkedStable{store}).Get([]byte(key)); err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return c, err
		}
	}
	for index := range c.ranges.entries() {
		l := new(raft.Log)
		err := (checkedLog{store}).GetLog(index, l)
		if err != nil {
			l, err = &raft.Log{Index: index}, fmt.Errorf("entry %d of the raft log: %w", index, err)
		}
		if !take(l, err) {
			break
		}
	}
	return c, nil
}
