package store

import (
	"encoding/binary"
	"fmt"
	"maps"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// entryLocks is the set of locks that a replica takes while it applies a log entry. The set is computed from the
// entry's rows. It approximates the locks that the transactions held on the primary: locks on keys, or on a whole
// namespace. Readers on the replica therefore see all of a transaction or none of it, and block no more than they would
// on the primary.
type entryLocks struct {
	entry replog.Entry      // The entry that is being applied, or was applied last.
	list  []*namespaceLocks // One element for each namespace that the entry changes, in the order of locking.
	free  []*namespaceLocks // Elements of earlier entries, for reuse.
	// invisible holds the version numbers of the values that no reader can see. Such a value is either large and still
	// being written, or already deleted and being cleaned up in the background. Its rows arrive in many entries, and
	// are applied without locking its key.
	invisible map[valueID]struct{}
}

// valueID identifies a value that is stored in several rows. A version alone doesn't, because a namespace that has
// moved here keeps the versions that another group gave it.
type valueID struct{ namespace, version uint64 }

type namespaceLocks struct {
	ns      *Namespace
	opts    TxOptions
	hashes  []uint64
	stripes [manyStripes / 64]uint64 // Bitmap of the key locks that are already listed in hashes.
}

const (
	// lockWaitInitial is how long a replica that applies an entry waits for the readers of one namespace, before it
	// releases its locks in the other namespaces and retries. The time doubles with every retry, so that the entry is
	// eventually applied even if some long read is always running.
	lockWaitInitial = 50 * time.Microsecond
	// invisibleMax limits the size of the set entryLocks.invisible. An element normally leaves the set when its value
	// has been completely written or cleaned up. But the elements that belong to a database emptied by FLUSHDB would
	// stay forever.
	invisibleMax = 1 << 12
)

// collect works out which locks the rows in an entry's payload need. It doesn't take the locks.
func (c *entryLocks) collect(s *Store, payload []byte) error {
	batch := batchrepr.Read(payload)
	var locks *namespaceLocks
	space, db := uint64(0), 0 // The previous row's keyspace number, and the database that maps to it.
	for {
		kind, key, _, ok, err := batch.Next()
		if err != nil {
			return fmt.Errorf("read a batch: %w", err)
		}
		if !ok {
			return nil
		}
		row, parsed := parseRowKey(key)
		// Namespace 0 holds the store's own metadata. Except for import progress, a write there changes which key
		// ranges a tenant's databases use, so it locks that tenant's whole namespace. A deletion there affects no
		// reader.
		if row.ns == 0 {
			id, _, hasID := decodeNumber(row.rest)
			changesNamespace := parsed && hasID && kind == pebble.InternalKeyKindSet && row.kind != sysImport
			if changesNamespace {
				locks = c.forNamespace(s.Namespace(id))
				space = 0
				locks.opts.Exclusive = true
				if row.kind == sysCopy { // The garbage markers of a dropped copy disappear without a deletion of their own.
					maps.DeleteFunc(c.invisible, func(v valueID, _ struct{}) bool { return v.namespace == id })
				}
			}
			continue
		}
		if !parsed {
			continue // This is a range deletion of a whole keyspace, which no reader can reach any more.
		}
		if locks == nil || locks.ns.id != row.ns || space != row.ks {
			locks = c.forNamespace(s.Namespace(row.ns))
			space = row.ks
			db = locks.ns.databaseOf(row.ks)
		}
		if row.kind == kindGarbage && len(row.rest) == 8 {
			c.setHiddenFromReaders(valueID{row.ns, binary.BigEndian.Uint64(row.rest)}, kind == pebble.InternalKeyKindSet)
		}
		// Transactions read Redis functions and the definitions of indexes without a key lock, so changing one locks the whole namespace.
		isFunction := row.ks == functionsDB && row.kind == kindKey
		if isFunction || row.kind == kindSchema {
			locks.opts.Exclusive = true
		}
		name, version := row.userKey()
		_, invisible := c.invisible[valueID{row.ns, version}]
		if !invisible && name != nil && db >= 0 {
			locks.add(HashKey(db, name))
		}
	}
}

// setHiddenFromReaders records whether the value with the given version number is hidden from readers, in which case its rows
// are applied without a lock.
func (c *entryLocks) setHiddenFromReaders(version valueID, invisible bool) {
	if !invisible {
		delete(c.invisible, version)
		return
	}
	if c.invisible == nil || len(c.invisible) >= invisibleMax {
		c.invisible = make(map[valueID]struct{})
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
	in.ns = n
	in.opts = TxOptions{Write: true, Hashes: in.opts.Hashes, Patient: true}
	in.hashes = in.hashes[:0]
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

// lock takes all collected locks. If a wait in one namespace is long, lock releases the locks that it holds in other
// namespaces, and takes them again afterwards. This way one tenant's long read doesn't block other tenants. The caller's running clock
// leaves out the waits.
func (c *entryLocks) lock(clock *busyClock) {
	timeout := lockWaitInitial
	for held := 0; held < len(c.list); held++ {
		next := c.list[held]
		var releaseTimer *time.Timer
		var released chan struct{}
		next.opts.Waits = func() {
			clock.stop()
			if held == 0 || releaseTimer != nil {
				return
			}
			released = make(chan struct{})
			releaseTimer = time.AfterFunc(timeout, func() {
				defer close(released)
				for _, in := range c.list[:held] {
					in.ns.unlock(&in.opts)
				}
			})
		}
		next.lock()
		if releaseTimer != nil && !releaseTimer.Stop() {
			<-released
			timeout *= 2
			// Only the lock of next is still held. Move it to the front, and take the others again.
			c.list[held] = c.list[0]
			c.list[0] = next
			held = 0
		}
		clock.start()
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
		in.ns.applierLocks = nil
		in.ns = nil
		in.opts.Waits = nil
	}
	c.free = append(c.free, c.list...)
	c.list = c.list[:0]
}

// userKey returns the Redis key that a row belongs to. If the row holds a part of a large value, such as a hash field,
// userKey also returns that value's version number. For a key's main row, the version is 0. The key is nil for
// malformed rows and for bookkeeping rows, such as those of the expiry index.
func (k *rowKey) userKey() (key []byte, version uint64) {
	if k.kind == kindKey {
		return k.rest, 0
	}
	owner := k.rest
	if k.kind == kindTag {
		owner = owner[min(tagBytes, len(owner)):]
	}
	length, lengthBytes := binary.Uvarint(owner)
	hasOwner := isSub(k.kind) || k.kind == kindTag
	if !hasOwner || lengthBytes <= 0 || length > uint64(len(owner)-lengthBytes) {
		return nil, 0
	}
	owner = owner[lengthBytes:]
	key = owner[:length]
	rest := owner[length:]
	if len(rest) >= 8 {
		version = binary.BigEndian.Uint64(rest)
	}
	return key, version
}
