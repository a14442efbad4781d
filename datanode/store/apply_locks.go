package store

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// entryLocks is the set of locks that a replica takes while it applies a log entry. The set is derived from the entry's
// rows, and approximates the locks that the transactions held on the primary: the lock stripes of their keys, or a
// whole namespace. Readers on the replica therefore see all of a transaction or none of it, and block no more than they
// would on the primary.
type entryLocks struct {
	entry replog.Entry
	list  []*namespaceLocks
	free  []*namespaceLocks
	// invisible holds the versions that currently have a garbage marker. Such a version belongs either to a large value
	// whose sub rows are committed before its key row, or to a deleted value that the sweeper is removing. No reader
	// can see these sub rows, and they span many entries, so they are applied without locking their key.
	invisible map[uint64]struct{}
}

type namespaceLocks struct {
	ns      *Namespace
	opts    TxOptions
	hashes  []uint64
	stripes [manyStripes / 64]uint64 // Bitmap of the stripes that are already in hashes.
}

const (
	// lockWaitInitial is how long the applier at first keeps its locks in other namespaces while it waits for the
	// readers of one namespace. The time doubles with every retry, so that the applier makes progress even if some long
	// read is always running.
	lockWaitInitial = 50 * time.Microsecond
	// invisibleMax limits the size of entryLocks.invisible. A version is normally removed when its garbage marker is
	// deleted, but that doesn't happen for the versions in a database that FLUSHDB has emptied.
	invisibleMax = 1 << 12
)

// collect works out which locks the rows in an entry's payload need. It doesn't take the locks.
func (c *entryLocks) collect(s *Store, payload []byte) error {
	r := batchrepr.Read(payload)
	var in *namespaceLocks
	space, db := uint64(0), 0 // The previous row's keyspace number, and the database that maps to it.
	for {
		kind, key, _, ok, err := r.Next()
		if err != nil {
			return fmt.Errorf("read a batch: %w", err)
		}
		if !ok {
			return nil
		}
		k, good := parseRowKey(key)
		// Setting a system row, other than import progress, changes which keyspaces a namespace uses, so it locks the
		// whole namespace. Deleting a system row affects no reader.
		if k.ns == 0 {
			if id, _, ok := decodeNumber(k.rest); good && ok && kind == pebble.InternalKeyKindSet && k.kind != sysImport {
				in, space = c.forNamespace(s.Namespace(id)), 0
				in.opts.Exclusive = true
			}
			continue
		}
		if !good {
			continue // This is a range deletion of a whole keyspace, which no reader can reach any more.
		}
		if in == nil || in.ns.id != k.ns || space != k.ks {
			in = c.forNamespace(s.Namespace(k.ns))
			space, db = k.ks, in.ns.databaseOf(k.ks)
		}
		if k.kind == kindGarbage && len(k.rest) == 8 {
			c.setInvisible(binary.BigEndian.Uint64(k.rest), kind == pebble.InternalKeyKindSet)
		}
		// Any transaction may call a function without locking it, so a change locks the whole namespace.
		if k.ks == functionsDB && k.kind == kindKey {
			in.opts.Exclusive = true
		}
		name, version := k.userKey()
		if _, invisible := c.invisible[version]; !invisible && name != nil && db >= 0 {
			in.add(HashKey(db, name))
		}
	}
}

// setInvisible adds a version to the set of versions that no reader can see, or removes it from that set.
func (c *entryLocks) setInvisible(version uint64, invisible bool) {
	if !invisible {
		delete(c.invisible, version)
		return
	}
	if c.invisible == nil || len(c.invisible) >= invisibleMax {
		c.invisible = make(map[uint64]struct{})
	}
	c.invisible[version] = struct{}{}
}

// forNamespace returns the current entry's lock set for n, and creates it on first use.
func (c *entryLocks) forNamespace(n *Namespace) *namespaceLocks {
	if n.applierLocks != nil {
		return n.applierLocks
	}
	if len(c.free) == 0 {
		c.free = append(c.free, new(namespaceLocks))
	}
	in := c.free[len(c.free)-1]
	c.free = c.free[:len(c.free)-1]
	in.ns, in.opts, in.hashes = n, TxOptions{Write: true, Hashes: in.opts.Hashes, Patient: true}, in.hashes[:0]
	clear(in.stripes[:])
	n.applierLocks = in
	c.list = append(c.list, in)
	return in
}

func (c *namespaceLocks) add(hash uint64) {
	hash &= manyStripes - 1
	if bit := uint64(1) << (hash % 64); c.stripes[hash/64]&bit == 0 {
		c.stripes[hash/64] |= bit
		c.hashes = append(c.hashes, hash)
	}
}

func (c *namespaceLocks) lock() {
	c.opts.Hashes = append(c.opts.Hashes[:0], c.hashes...) // Copy the hashes, because Namespace.lock modifies the slice.
	c.ns.applierWaiting.Add(1)
	defer c.ns.applierWaiting.Add(-1)
	c.ns.lock(&c.opts)
}

// lock takes all collected locks. If it has to wait long in one namespace, it releases its locks in the other
// namespaces and takes them again afterwards, so that one tenant's long read doesn't block other tenants.
func (c *entryLocks) lock() {
	timeout := lockWaitInitial
	for held := 0; held < len(c.list); held++ {
		next := c.list[held]
		var late *time.Timer
		var released chan struct{}
		next.opts.Waits = func() {
			if held == 0 || late != nil {
				return
			}
			released = make(chan struct{})
			late = time.AfterFunc(timeout, func() {
				defer close(released)
				for _, in := range c.list[:held] {
					in.ns.unlock(&in.opts)
				}
			})
		}
		next.lock()
		if late != nil && !late.Stop() {
			<-released
			timeout *= 2
			c.list[0], c.list[held] = next, c.list[0]
			held = 0
		}
	}
}

// unlock releases all locks and empties the set for the next entry.
func (c *entryLocks) unlock() {
	for _, in := range c.list {
		in.ns.unlock(&in.opts)
	}
	c.reset()
}

func (c *entryLocks) reset() {
	for _, in := range c.list {
		in.ns.applierLocks, in.ns, in.opts.Waits = nil, nil, nil
	}
	c.free = append(c.free, c.list...)
	c.list = c.list[:0]
}

// userKey returns the Redis key that a key row or sub row belongs to. For a sub row it also returns the version, and
// for a key row the version is 0. The key is nil for malformed rows and for all other kinds of rows, such as expiry
// index rows and garbage markers.
func (k *rowKey) userKey() (key []byte, version uint64) {
	if k.kind == kindKey {
		return k.rest, 0
	}
	n, w := binary.Uvarint(k.rest)
	if !isSub(k.kind) || w <= 0 || n > uint64(len(k.rest)-w) {
		return nil, 0
	}
	key, rest := k.rest[w:][:n], k.rest[w:][n:]
	if len(rest) >= 8 {
		version = binary.BigEndian.Uint64(rest)
	}
	return key, version
}
