package store

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// entryLocks are the locks that the runs of an entry had on the primary, as far as its rows tell: the stripes of their keys, or a
// namespace's gate. A replica's applier takes them, so that its readers see all of a run or nothing, and wait no more than the primary's.
type entryLocks struct {
	entry replog.Entry
	list  []*namespaceLocks
	free  []*namespaceLocks
	// invisible has the versions that garbage rows have named: of values that go ahead of their key rows, and of those that the sweeper removes.
	// Their rows come in many entries, none of which waits for who reads the key.
	invisible map[uint64]struct{}
}

type namespaceLocks struct {
	ns      *Namespace
	opts    TxOptions
	hashes  []uint64
	stripes [manyStripes / 64]uint64 // that hashes has
}

const (
	// lockWaitInitial is how long the applier holds everybody else up while it waits for one namespace's readers: longer each time, so that
	// it gets on where there is always a long read somewhere.
	lockWaitInitial = 50 * time.Microsecond
	// invisibleMax versions are remembered; most are forgotten with their garbage rows, but not those of a database that was emptied.
	invisibleMax = 1 << 12
)

// collect notes what the rows of an entry tell.
func (c *entryLocks) collect(s *Store, payload []byte) error {
	r := batchrepr.Read(payload)
	var in *namespaceLocks
	space, db := uint64(0), 0 // the last row's keyspace, and its database
	for {
		kind, key, _, ok, err := r.Next()
		if err != nil {
			return fmt.Errorf("read a batch: %w", err)
		}
		if !ok {
			return nil
		}
		k, good := parseRowKey(key)
		if k.ns == 0 { // of the node's own rows entries set those that say where a namespace's are, and remove what nobody reads
			if id, _, ok := decodeNumber(k.rest); good && ok && kind == pebble.InternalKeyKindSet && k.kind != sysImport {
				in, space = c.forNamespace(s.Namespace(id)), 0
				in.opts.Exclusive = true
			}
			continue
		}
		if !good {
			continue // the range of a whole keyspace, which nobody reads any more
		}
		if in == nil || in.ns.id != k.ns || space != k.ks {
			in = c.forNamespace(s.Namespace(k.ns))
			space, db = k.ks, in.ns.databaseOf(k.ks)
		}
		if k.kind == kindGarbage && len(k.rest) == 8 {
			c.setInvisible(binary.BigEndian.Uint64(k.rest), kind == pebble.InternalKeyKindSet)
		}
		if k.ks == functionsDB && k.kind == kindKey { // which every run of the namespace may call
			in.opts.Exclusive = true
		}
		name, version := k.userKey()
		if _, invisible := c.invisible[version]; !invisible && name != nil && db >= 0 {
			in.add(HashKey(db, name))
		}
	}
}

// setInvisible remembers a version that nobody sees, or forgets it.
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

// forNamespace returns the claim on a namespace.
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
	c.opts.Hashes = append(c.opts.Hashes[:0], c.hashes...) // which lock changes
	c.ns.applierWaiting.Add(1)
	defer c.ns.applierWaiting.Add(-1)
	c.ns.lock(&c.opts)
}

// lock takes the locks. While it waits for long in one namespace, it holds none of another: a long read there is in nobody else's way.
func (c *entryLocks) lock() {
	patience := lockWaitInitial
	for held := 0; held < len(c.list); held++ {
		next := c.list[held]
		var late *time.Timer
		var released chan struct{}
		next.opts.Waits = func() {
			if held == 0 || late != nil {
				return
			}
			released = make(chan struct{})
			late = time.AfterFunc(patience, func() {
				defer close(released)
				for _, in := range c.list[:held] {
					in.ns.unlock(&in.opts)
				}
			})
		}
		next.lock()
		if late != nil && !late.Stop() {
			<-released
			patience *= 2
			c.list[0], c.list[held] = next, c.list[0]
			held = 0
		}
	}
}

// unlock gives the locks back.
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

// userKey returns the key of a client's that a row belongs to, and the version that it is under, 0 for the key's own row. It is nil if there is
// none, or another row of the same run tells.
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
