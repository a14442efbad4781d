package lua

import (
	"errors"
	"math"
	"math/bits"
)

// Errors of a table. In a script they are Lua errors with these texts, as C Lua and Redis word them.
var (
	ErrReadonly  = errors.New("Attempt to modify a readonly table") //nolint:staticcheck // Redis' own words
	errNilIndex  = errors.New("table index is nil")
	errNaNIndex  = errors.New("table index is NaN")
	errNextKey   = errors.New("invalid key to 'next'")
	errTableSize = errors.New("table overflow")
)

// Table is a Lua table: an array part for the keys 1 to len(array), and a hash part for all other keys.
//
// Both parts have the same sizes and order as in C Lua, because scripts can observe them through the length of a table
// with holes and the order of pairs(). The hash part is a chained scatter table. A key's main position is the node that
// its hash selects, and a key stored elsewhere is chained from that node. If a new key's main position is occupied by a
// key of another chain, that key is moved. Free nodes are taken from the end. When none is left, the table is rehashed,
// and the array part gets the largest power-of-two size that would be more than half full.
type Table struct {
	array    []Value
	nodes    []node // the hash part; its length is 0 or a power of two
	meta     *Table
	state    *State
	free     int32  // nodes from this index on are, or have been, in use
	id       uint32 // unique within the state; the table's hash when it is used as a key
	mark     uint32
	absent   uint8 // bit e is set where the table is known to have no field for event e
	readonly bool
}

type node struct {
	key, value Value
	next       int32 // distance to the next node of the chain, or 0
}

const (
	tableBytes = 80
	valueBytes = 16
	nodeBytes  = 40
	arrayMax   = 1 << 26 // larger keys are hashed, as C Lua has it
)

// Get returns the value of a key without metamethods, or Nil.
func (t *Table) Get(key Value) Value {
	switch {
	case key.bits == tagString:
		return t.getString(key.str())
	case key.isNumber():
		return t.getNumber(key.float())
	case key.bits == tagNil:
		return Nil
	}
	if n := t.find(key); n != nil {
		return n.value
	}
	return Nil
}

// GetInt is Get for an integer.
func (t *Table) GetInt(key int) Value {
	if uint(key-1) < uint(len(t.array)) {
		return t.array[key-1]
	}
	return t.getNumber(float64(key))
}

// GetField is like Get, with a Go string as the key.
func (t *Table) GetField(key string) Value {
	if len(t.nodes) == 0 {
		return Nil
	}
	for i := hashString(key) & uint32(len(t.nodes)-1); ; {
		n := &t.nodes[i]
		if n.key.bits == tagString && n.key.text() == key {
			return n.value
		}
		if n.next == 0 {
			return Nil
		}
		i += uint32(n.next)
	}
}

func (t *Table) getNumber(f float64) Value {
	if i := int(f); uint(i-1) < uint(len(t.array)) && float64(i) == f {
		return t.array[i-1]
	}
	if n := t.findNumber(f); n != nil {
		return n.value
	}
	return Nil
}

func (t *Table) findNumber(f float64) *node {
	if len(t.nodes) == 0 {
		return nil
	}
	i := t.numberPosition(f)
	for walked := 1; ; walked++ {
		n := &t.nodes[i]
		if n.key.isNumber() && n.key.float() == f {
			return n
		}
		if n.next == 0 {
			t.chargeLongSearch(walked)
			return nil
		}
		i += uint32(n.next)
	}
}

func (t *Table) getString(key *str) Value {
	n := t.findString(key)
	if n == nil {
		return Nil
	}
	if key.shared != 0 && n.key.str().shared != 0 {
		n.key = key.value() // Store the caller's constant, so that its later lookups match by address.
	}
	return n.value
}

// findStringByAddress is the fast path for a string constant key: it compares addresses only. That finds nearly all keys that are
// present; on nil the caller must do a full lookup.
func (t *Table) findStringByAddress(key Value) *node {
	if len(t.nodes) == 0 {
		return nil
	}
	i := key.str().hash & uint32(len(t.nodes)-1)
	for t.nodes[i].key.ref != key.ref {
		if t.nodes[i].next == 0 {
			return nil
		}
		i += uint32(t.nodes[i].next)
	}
	return &t.nodes[i]
}

func (t *Table) findString(key *str) *node {
	if len(t.nodes) == 0 {
		return nil
	}
	hash := key.ensureHash()
	i := hash & uint32(len(t.nodes)-1)
	for walked := 1; ; walked++ {
		n := &t.nodes[i]
		if n.key.bits == tagString {
			if k := n.key.str(); k == key {
				return n
			} else if k.hash == hash && k.len == key.len {
				t.chargeLongSearch(int(k.len >> 6)) // A script could craft long keys with equal hashes.
				if equalTexts(k.text(), key.text()) {
					return n
				}
			}
		}
		if n.next == 0 {
			t.chargeLongSearch(walked)
			return nil
		}
		i += uint32(n.next)
	}
}

// chargeLongSearch charges the steps of a long search, so that a script pays for deliberately colliding keys.
func (t *Table) chargeLongSearch(steps int) {
	if steps > 8 {
		t.state.steps -= steps
	}
}

// find looks for a key in the hash part.
func (t *Table) find(key Value) *node {
	switch {
	case key.bits == tagString:
		return t.findString(key.str())
	case key.isNumber():
		return t.findNumber(key.float())
	case len(t.nodes) == 0:
		return nil
	}
	for i := t.mainPosition(key); ; {
		n := &t.nodes[i]
		if n.key.bits == key.bits && n.key.ref == key.ref {
			return n
		}
		if n.next == 0 {
			return nil
		}
		i += uint32(n.next)
	}
}

// mainPosition is the main position of a key.
func (t *Table) mainPosition(key Value) uint32 {
	mask := uint32(len(t.nodes) - 1)
	switch key.bits {
	case tagString:
		return key.str().ensureHash() & mask
	case tagFalse:
		return 0
	case tagTrue:
		return 1 & mask
	case tagTable, tagClosure, tagGo, tagUserdata, tagThread:
		return key.id() % (mask | 1)
	}
	return t.numberPosition(key.float())
}

func (t *Table) numberPosition(f float64) uint32 {
	if f == 0 {
		return 0 // -0 is the same key
	}
	b := math.Float64bits(f)
	return (uint32(b) + uint32(b>>32)) % (uint32(len(t.nodes)-1) | 1)
}

// Set sets a key's value without metamethods; Nil removes the key. It fails if the key is nil or NaN, the table is
// read-only, or the memory limit is reached. After an error the table is unchanged.
func (t *Table) Set(key, value Value) error {
	if t.readonly {
		return ErrReadonly
	}
	if key.isNumber() {
		if i := int(key.float()); uint(i-1) < uint(len(t.array)) && float64(i) == key.float() {
			t.array[i-1] = value
			return nil
		}
	}
	if n := t.find(key); n != nil && key.bits != tagNil {
		if n.value.bits == tagNil {
			t.absent = 0
		}
		n.value = value
		return nil
	}
	return t.add(key, value)
}

// SetInt is Set for an integer.
func (t *Table) SetInt(key int, value Value) error {
	if uint(key-1) < uint(len(t.array)) && !t.readonly {
		t.array[key-1] = value
		return nil
	}
	return t.Set(number(float64(key)), value)
}

// SetField is like Set, with a Go string as the key.
func (t *Table) SetField(key string, value Value) error { return t.Set(t.state.String(key), value) }

// add puts in a key that the table doesn't have.
func (t *Table) add(key, value Value) error {
	if key.bits == tagNil {
		return errNilIndex
	}
	if key.isNumber() && key.float() != key.float() {
		return errNaNIndex
	}
	t.absent = 0
	for { // As in C Lua, the key is inserted even if the value is nil, which affects the order of pairs().
		if n := t.nodeForNewKey(key); n != nil {
			n.key, n.value = key, value
			return nil
		}
		if err := t.rehash(key); err != nil {
			return err
		}
		if key.isNumber() {
			if i := int(key.float()); uint(i-1) < uint(len(t.array)) && float64(i) == key.float() {
				t.array[i-1] = value
				return nil
			}
		}
	}
}

// nodeForNewKey returns the node that a new key gets, or nil when all are taken.
func (t *Table) nodeForNewKey(key Value) *node {
	if len(t.nodes) == 0 {
		return nil
	}
	at := t.mainPosition(key)
	main := &t.nodes[at]
	if main.value.bits == tagNil {
		return main // Reuse the node, and keep its link in the chain.
	}
	free := t.nextFreeNode()
	if free < 0 {
		return nil
	}
	n := &t.nodes[free]
	other := t.mainPosition(main.key)
	if other == at {
		if main.next != 0 {
			n.next = int32(at) + main.next - int32(free)
		}
		main.next = int32(free) - int32(at)
		return n
	}
	// The node here belongs to another chain: it moves to the free one, and the new key gets its main position.
	for other+uint32(t.nodes[other].next) != at {
		other += uint32(t.nodes[other].next)
	}
	t.nodes[other].next = int32(free) - int32(other)
	*n = *main
	if main.next != 0 {
		n.next = int32(at) + main.next - int32(free)
	}
	main.next = 0
	return main
}

func (t *Table) nextFreeNode() int {
	for t.free > 0 {
		t.free--
		if t.nodes[t.free].key.bits == tagNil {
			return int(t.free)
		}
	}
	return -1
}

// rehash makes room for a new key.
func (t *Table) rehash(key Value) error {
	t.state.steps -= (len(t.array) + len(t.nodes)) >> 2
	var counts [28]int // counts[i] is the number of integer keys in (2^(i-1), 2^i].
	integers, total := 0, 1
	for i := range t.array {
		if t.array[i].bits != tagNil {
			counts[bits.Len(uint(i))]++
			integers++
			total++
		}
	}
	count := func(key Value) {
		if i := int(key.float()); key.isNumber() && float64(i) == key.float() && uint(i-1) < arrayMax {
			counts[bits.Len(uint(i-1))]++
			integers++
		}
	}
	for i := range t.nodes {
		if t.nodes[i].value.bits != tagNil {
			count(t.nodes[i].key)
			total++
		}
	}
	count(key)
	size, below, inArray := 0, 0, 0
	for i, power := 0, 1; power/2 < integers; i, power = i+1, power*2 {
		below += counts[i]
		if below > power/2 {
			size, inArray = power, below
		}
		if below == integers {
			break
		}
	}
	return t.resize(size, total-inArray)
}

// resize sets the capacities of the array part and the hash part, and reinserts all keys.
func (t *Table) resize(array, hash int) error {
	nodes := 0
	if hash > 0 {
		nodes = 1 << bits.Len(uint(hash-1))
	}
	if nodes > 1<<30 || array > 1<<30 {
		return errTableSize
	}
	oldArray, oldNodes := t.array, t.nodes
	if err := t.state.chargeRealloc(t.size(), nodes*nodeBytes+array*valueBytes); err != nil {
		return err
	}
	t.nodes, t.free = nil, int32(nodes)
	if nodes > 0 {
		t.nodes = make([]node, nodes)
	}
	if array != len(oldArray) {
		t.array = make([]Value, array)
		copyValues(t.array, oldArray[:min(array, len(oldArray))])
	}
	for i := array; i < len(oldArray); i++ {
		if oldArray[i].bits != tagNil {
			t.nodeForNewKey(number(float64(i+1))).fill(number(float64(i+1)), oldArray[i])
		}
	}
	for i := len(oldNodes) - 1; i >= 0; i-- {
		if n := &oldNodes[i]; n.value.bits != tagNil {
			if k := int(n.key.float()); n.key.isNumber() && uint(k-1) < uint(array) && float64(k) == n.key.float() {
				t.array[k-1] = n.value
				continue
			}
			t.nodeForNewKey(n.key).fill(n.key, n.value)
		}
	}
	return nil
}

// size returns the bytes of the array part and the hash part.
func (t *Table) size() int { return len(t.array)*valueBytes + len(t.nodes)*nodeBytes }

func (n *node) fill(key, value Value) { n.key, n.value = key, value }

// Len returns the length as # gives it: n where the keys 1 to n have values and n+1 has none. A table with holes has several
// such n, and this is the one that C Lua finds.
func (t *Table) Len() int {
	low, high := 0, len(t.array)
	if high == 0 || t.array[high-1].bits != tagNil {
		if len(t.nodes) == 0 {
			return high
		}
		for low, high = high, high+1; t.GetInt(high).bits != tagNil; high *= 2 {
			if low = high; high > math.MaxInt32/2 { // The keys were crafted to overflow the search; count linearly.
				for low = 0; t.GetInt(low+1).bits != tagNil; low++ {
				}
				t.state.steps -= low
				return low
			}
		}
		for high-low > 1 {
			if m := (low + high) / 2; t.GetInt(m).bits == tagNil {
				high = m
			} else {
				low = m
			}
		}
		return low
	}
	for high-low > 1 {
		if m := (low + high) / 2; t.array[m-1].bits == tagNil {
			high = m
		} else {
			low = m
		}
	}
	return low
}

// Next returns the key after the given one and its value, in the order of pairs(): that of the array, and then of the hash part.
// The first key follows Nil, and Nil follows the last one. Values may be changed and removed between two calls, but keys not added.
func (t *Table) Next(key Value) (next, value Value, err error) {
	i := 0
	if key.bits != tagNil {
		if i = t.traversalIndexAfter(key); i < 0 {
			return Nil, Nil, errNextKey
		}
	}
	start := i // Skipping empty slots is charged in steps.
	for ; i < len(t.array); i++ {
		if t.array[i].bits != tagNil {
			t.chargeLongSearch((i - start) >> 3)
			return number(float64(i + 1)), t.array[i], nil
		}
	}
	for ; i < len(t.array)+len(t.nodes); i++ {
		if n := &t.nodes[i-len(t.array)]; n.value.bits != tagNil {
			t.chargeLongSearch((i - start) >> 3)
			return n.key, n.value, nil
		}
	}
	t.chargeLongSearch((i - start) >> 3)
	return Nil, Nil, nil
}

// traversalIndexAfter returns the traversal position that follows a key, or -1 if the table lacks the key.
func (t *Table) traversalIndexAfter(key Value) int {
	if key.isNumber() {
		if i := int(key.float()); uint(i-1) < uint(len(t.array)) && float64(i) == key.float() {
			return i
		}
	}
	if len(t.nodes) == 0 {
		return -1
	}
	for i := t.mainPosition(key); ; {
		n := &t.nodes[i]
		if t.state.rawEqual(n.key, key) {
			return len(t.array) + int(i) + 1
		}
		if n.next == 0 {
			return -1
		}
		i += uint32(n.next)
	}
}

// Metatable returns the table's metatable, or nil.
func (t *Table) Metatable() *Table { return t.meta }

// SetMetatable sets the table's metatable, or removes it if meta is nil. It fails if the table is read-only.
func (t *Table) SetMetatable(meta *Table) error {
	if t.readonly {
		return ErrReadonly
	}
	t.meta = meta
	return nil
}

// SetReadonly sets whether the table is read-only, which makes Set and SetMetatable fail.
func (t *Table) SetReadonly(readonly bool) { t.readonly = readonly }

// Readonly reports whether the table can't be changed.
func (t *Table) Readonly() bool { return t.readonly }
