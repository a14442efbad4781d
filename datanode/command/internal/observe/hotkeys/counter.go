// Package hotkeys finds the keys that a namespace's commands name most often, while a request of the admin API asks for them.
//
// The simple way is a map from each key to its count, but clients choose how many keys there are, and how long. So a Counter
// holds at most keysMax keys, and only the beginning of a long name. When it is full, it drops the less used half, as in the
// Misra-Gries summary. What must hold:
//
//   - A count is never too high. It is too low by at most Counter.dropped, which is at most 1/512 of all uses. So a key with a
//     larger share is found, whenever its uses arrive.
//   - While nobody asks, there is no Counter, and a batch or a script pays one atomic load.
//   - A command counts on the node that executes it, and not on those that forward or route it, so the nodes' counts can be added.
package hotkeys

import (
	"bytes"
	"hash/crc32"
	"hash/maphash"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/browse"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	keysMax = 1024
	// nameBytesMax leaves browse.Name enough of a long name to cut it between two characters.
	nameBytesMax = browse.NameBytesMax + utf8.UTFMax
	// reportKeysMax is more than the API lists, because a key's uses may be spread over several nodes.
	reportKeysMax = 200
)

// Counter counts the uses of keys in about 1.3 MiB at most. It is not safe for concurrent use.
type Counter struct {
	seed    maphash.Seed
	entries map[keyID]*entry
	total   uint64
	dropped uint64 // The most uses that a key without an entry can have had.
}

type keyID struct {
	db   int
	hash uint64 // Of the whole name.
}

type entry struct {
	name          []byte // At most nameBytesMax bytes. It is never modified.
	nameBytes     int    // The length of the whole name.
	checksum      uint32 // Set if a report truncates the name.
	reads, writes uint64
	// weight plus Counter.dropped is the most uses that the key can have had.
	weight uint64
}

func newCounter(seed maphash.Seed) *Counter {
	return &Counter{seed: seed, entries: map[keyID]*entry{}}
}

// Count adds the keys of a command that was executed in database db.
func (c *Counter) Count(spec *family.Spec, db int, args [][]byte) {
	forEachUse(spec, db, args, c.add)
}

func (c *Counter) add(u use) {
	id := keyID{u.db, maphash.Bytes(c.seed, u.name)}
	e := c.entries[id]
	if e == nil {
		e = &entry{name: bytes.Clone(u.name[:min(len(u.name), nameBytesMax)]), nameBytes: len(u.name)}
		if len(u.name) > browse.NameBytesMax {
			e.checksum = crc32.ChecksumIEEE(u.name)
		}
		c.insert(id, e)
	}
	if u.write {
		e.writes++
	} else {
		e.reads++
	}
	e.weight++
	c.total++
}

// merge adds the counts of another Counter with the same seed.
func (c *Counter) merge(other *Counter) {
	for id, added := range other.entries {
		e := c.entries[id]
		if e == nil {
			c.insert(id, new(*added))
			continue
		}
		e.reads += added.reads
		e.writes += added.writes
		e.weight += added.weight
	}
	c.total += other.total
	c.dropped += other.dropped
}

func (c *Counter) insert(id keyID, e *entry) {
	if len(c.entries) == keysMax {
		c.dropColderHalf()
	}
	c.entries[id] = e
}

// dropColderHalf subtracts the median from all weights, and removes the entries that have none left.
func (c *Counter) dropColderHalf() {
	weights := make([]uint64, 0, keysMax)
	for _, e := range c.entries {
		weights = append(weights, e.weight)
	}
	slices.Sort(weights)
	median := weights[len(weights)/2]
	maps.DeleteFunc(c.entries, func(_ keyID, e *entry) bool { return e.weight <= median })
	for _, e := range c.entries {
		e.weight -= median
	}
	c.dropped += median
}

// Report returns the most used keys among those that the rules allow reading. Nil rules allow all keys.
func (c *Counter) Report(rules *acl.Rules) adminapi.HotKeys {
	maySelect := rules.AllowsCommand(acl.Lookup("select"))
	out := adminapi.HotKeys{UndercountMax: c.dropped, Restricted: !maySelect || !rules.AllowsAllKeys(acl.Read)}
	if !out.Restricted {
		out.Total = c.total
	}
	for id, e := range c.entries {
		if (id.db != 0 && !maySelect) || !e.readableWith(rules) {
			continue
		}
		name := browse.Name(e.name)
		name.Bytes = uint64(e.nameBytes)
		out.Keys = append(out.Keys, adminapi.HotKey{DB: uint32(id.db), Name: name, Checksum: e.checksum, Reads: e.reads, Writes: e.writes})
	}
	slices.SortFunc(out.Keys, adminapi.HotKey.Compare)
	if len(out.Keys) > reportKeysMax {
		out.UndercountMax += out.Keys[reportKeysMax].Uses() // Another node may report a key that this one leaves out.
		out.Keys = out.Keys[:reportKeysMax]
	}
	return out
}

func (e *entry) readableWith(rules *acl.Rules) bool {
	if len(e.name) < e.nameBytes {
		return rules.AllowsKeyPrefix(string(e.name), acl.Read)
	}
	return rules.AllowsKey(e.name, acl.Read)
}
