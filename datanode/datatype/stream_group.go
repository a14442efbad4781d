package datatype

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/store"
)

// The rows of a stream's consumer groups are named so that each question is a seek, however much is pending:
//
//	1 | group's name                                    group
//	2 | group's number | 1 | consumer's name            consumer
//	2 | group's number | 2 | consumer's number          consumer's name
//	2 | group's number | 3 | entry's id                 pending: consumer's number, when and how often it was delivered
//	2 | group's number | 4 | consumer's number | id     nothing: what is pending of one consumer
//
// Numbers are 8 bytes, big endian, and never given twice within a stream or a group. Values are uvarints in the order of the fields.
const (
	groupTag    = 1
	memberTag   = 2
	consumerTag = 1
	numberTag   = 2
	pendingTag  = 3
	ownedTag    = 4

	memberPrefix = 1 + 8
	pendingName  = memberPrefix + 1 + streamIDSize
	ownedName    = memberPrefix + 1 + 8 + streamIDSize
)

// ReadUnknown is the number of entries that a group has read when that isn't known.
const ReadUnknown = -1

// Group is one consumer group of a stream. After modifying it, call Group.Save and then Stream.Save.
type Group struct {
	s    *Stream
	name []byte
	GroupInfo
	size      uint64 // The size of the group's row, or 0 if it doesn't exist yet.
	changed   bool
	first     Consumer             // The first consumer that was looked up, if first.g is set. Most commands need no other.
	consumers map[uint64]*Consumer // The other consumers that were looked up or created, by number.
	released  *Consumer            // Cached result of EnsureReleasedConsumer.
}

// GroupInfo is what the row of a group says.
type GroupInfo struct {
	number    uint64
	Last      StreamID // the last entry that was delivered
	read      uint64   // Read+1
	Pending   uint64
	Consumers uint64
	next      uint64   // the number of the next consumer
	bytes     uint64   // The size of the group's other rows.
	top       StreamID // the highest ID that was ever pending
}

func (g *GroupInfo) fields() [10]*uint64 {
	return [...]*uint64{&g.number, &g.Last.MS, &g.Last.Seq, &g.read, &g.Pending, &g.Consumers, &g.next, &g.bytes, &g.top.MS, &g.top.Seq}
}

// EntriesRead returns the group's entries-read counter, or ReadUnknown.
func (g *GroupInfo) EntriesRead() int64 { return int64(g.read) - 1 }

// SetLastDelivered sets the group's last delivered ID and its entries-read counter.
func (g *Group) SetLastDelivered(last StreamID, read int64) {
	g.Last, g.read, g.changed = last, uint64(read+1), true
}

func readGroup(b []byte) (i GroupInfo, err error) {
	f := i.fields()
	err = readNumbers(b, f[:]...)
	return i, err
}

// groupRowName builds the name of a group's row.
func (s *Stream) groupRowName(name []byte) []byte {
	s.Buf.name = append(append(s.Buf.name[:0], groupTag), name...)
	return s.Buf.name
}

// Group returns a consumer group.
func (s *Stream) Group(name []byte) (*Group, bool) {
	if s.Groups == 0 {
		return nil, false
	}
	value, ok := s.getSubRow(store.SubGroup, s.groupRowName(name))
	if !ok {
		return nil, false
	}
	return s.decodeGroup(name, value), true
}

// HasGroup reports whether the stream has a consumer group of that name.
func (s *Stream) HasGroup(name []byte) (ok bool) {
	if s.Groups > 0 {
		_, ok = s.getSubRow(store.SubGroup, s.groupRowName(name))
	}
	return ok
}

func (s *Stream) decodeGroup(name, value []byte) *Group {
	info, err := readGroup(value)
	check(err)
	g := &s.Buf.group
	if g.s != nil {
		g = new(Group)
	}
	g.s, g.name, g.GroupInfo, g.size = s, name, info, 1+store.SubSize(name, value)
	return g
}

// CreateGroup creates a group. The stream must exist, and must not have a group of that name.
func (s *Stream) CreateGroup(name []byte, last StreamID, read int64) *Group {
	g := &Group{s: s, name: name, GroupInfo: GroupInfo{number: s.nextGroup}}
	s.nextGroup++
	s.StreamInfo.Groups++
	s.changed = true
	g.SetLastDelivered(last, read)
	return g
}

// Name returns the group's name.
func (g *Group) Name() []byte { return g.name }

// Save writes the group's row, and those of consumers that have changed.
func (g *Group) Save() {
	g.first.save()
	for _, c := range g.consumers {
		c.save()
	}
	if !g.changed {
		return
	}
	f := g.fields()
	g.s.Buf.edit = appendNumbers(g.s.Buf.edit[:0], f[:]...)
	name := g.s.groupRowName(g.name)
	g.s.putGroupRow(name, g.s.Buf.edit, g.size)
	g.size, g.changed = store.SubSize(name, g.s.Buf.edit), false
}

// putGroupRow writes a row that belongs to a consumer group, and updates the stream's sizes. old is the size of the row
// that is replaced, or 0.
func (s *Stream) putGroupRow(name, value []byte, old uint64) {
	s.putSubRow(store.SubGroup, name, value, old)
	s.row.Groups += store.SubSize(name, value) - old
}

// groupRows is the number of consumers or pending entries up to which rows are deleted one by one. A range deletion
// slows down every later read of the transaction.
const groupRows = 32

// DestroyGroup removes a group in constant time.
func (s *Stream) DestroyGroup(g *Group) {
	s.deleteSubRow(store.SubGroup, s.groupRowName(g.name), g.size)
	switch {
	case g.bytes == 0:
	case g.GroupInfo.Pending == 0 && g.next <= groupRows:
		g.removeConsumers()
	default:
		s.Buf.from = appendMember(s.Buf.from[:0], g.number, 0)
		s.Buf.to = appendMember(s.Buf.to[:0], g.number, 0xff)
		s.Tx.DeleteSubRowRange(s.DB, s.key, s.row.Version, store.SubGroup, s.Buf.from, s.Buf.to)
	}
	s.row.Bytes -= g.bytes
	s.row.Groups -= g.bytes + g.size
	s.StreamInfo.Groups--
	s.changed = true
}

// removeConsumers deletes the rows of all consumers of a group that is being destroyed. It looks them up by number,
// because an iterator would have to merge everything that the transaction has written.
func (g *Group) removeConsumers() {
	s := g.s
	for n := range g.next {
		number := binary.BigEndian.AppendUint64(g.rowNamePrefix(numberTag), n)
		name, ok := s.getSubRow(store.SubGroup, number)
		if !ok {
			continue
		}
		s.Tx.DeleteSubRow(s.DB, s.key, s.row.Version, store.SubGroup, number)
		s.Tx.DeleteSubRow(s.DB, s.key, s.row.Version, store.SubGroup, append(g.rowNamePrefix(consumerTag), name...))
	}
}

// EachGroup calls fn for each group in the order of the names, until it returns false.
func (s *Stream) EachGroup(fn func(g *Group) bool) {
	if s.StreamInfo.Groups == 0 {
		return
	}
	for name, value := range s.Tx.SubRows(s.DB, s.key, s.row.Version, store.SubGroup, store.Bounds{From: []byte{groupTag}, To: []byte{groupTag + 1}}) {
		if !fn(s.decodeGroup(name[1:], value)) {
			return
		}
	}
}

// appendMember appends the name prefix of a group's rows of the kind tag.
func appendMember(dst []byte, group uint64, tag byte) []byte {
	return append(binary.BigEndian.AppendUint64(append(dst, memberTag), group), tag)
}

func (g *Group) rowNamePrefix(tag byte) []byte {
	return appendMember(g.s.Buf.name[:0], g.number, tag)
}

// putRow writes one of the group's rows. old is the size of the row that is replaced, or 0.
func (g *Group) putRow(name, value []byte, old uint64) {
	g.s.Buf.name = name
	g.s.putGroupRow(name, value, old)
	if size := store.SubSize(name, value); size != old {
		g.bytes, g.changed = g.bytes+size-old, true
	}
}

// deleteRow removes one of the group's rows.
func (g *Group) deleteRow(name []byte, size uint64) {
	g.s.Buf.name = name
	g.s.deleteSubRow(store.SubGroup, name, size)
	g.s.row.Groups -= size
	g.bytes -= size
	g.changed = true
}

// Consumer is one consumer of a group; Group.Save writes what has changed.
type Consumer struct {
	g    *Group
	Name []byte
	ConsumerInfo
	size    uint64
	changed bool
}

// ConsumerInfo is what the row of a consumer says.
type ConsumerInfo struct {
	number  uint64
	Pending uint64
	SeenMS  uint64 // when it last asked for anything
	active  uint64 // ActiveMS+1
}

func (c *ConsumerInfo) fields() [4]*uint64 {
	return [...]*uint64{&c.number, &c.Pending, &c.SeenMS, &c.active}
}

func readConsumer(b []byte) (i ConsumerInfo, err error) {
	f := i.fields()
	err = readNumbers(b, f[:]...)
	return i, err
}

// ActiveMS returns the time of the consumer's last successful read or claim, or -1 if there was none.
func (c *ConsumerInfo) ActiveMS() int64 { return int64(c.active) - 1 }

// MarkSeen sets the consumer's seen time, that of its last attempt to read or claim, to now.
func (c *Consumer) MarkSeen() {
	c.SeenMS, c.changed = uint64(max(c.g.s.Tx.StartTime(), 0)), true
}

// MarkActive sets the consumer's active time, that of its last successful read or claim, to now.
func (c *Consumer) MarkActive() {
	c.active, c.changed = uint64(max(c.g.s.Tx.StartTime(), 0))+1, true
}

// Consumer returns a consumer.
func (g *Group) Consumer(name []byte) (*Consumer, bool) {
	value, ok := g.s.getSubRow(store.SubGroup, append(g.rowNamePrefix(consumerTag), name...))
	if !ok || g.Consumers == 0 {
		return nil, false
	}
	return g.decodeConsumer(name, value), true
}

// decodeConsumer decodes a consumer's row, or returns the Consumer that this command has already loaded.
func (g *Group) decodeConsumer(name, value []byte) *Consumer {
	info, err := readConsumer(value)
	check(err)
	if c := g.loadedConsumer(info.number); c != nil {
		return c
	}
	c := &g.first
	if c.g != nil {
		c = new(Consumer)
	}
	*c = Consumer{g: g, Name: name, ConsumerInfo: info, size: memberPrefix + 1 + store.SubSize(name, value)}
	if c != &g.first {
		g.cacheConsumer(c)
	}
	return c
}

// loadedConsumer returns a consumer that this command has already loaded, or nil.
func (g *Group) loadedConsumer(number uint64) *Consumer {
	if g.first.g != nil && g.first.number == number {
		return &g.first
	}
	return g.consumers[number]
}

func (g *Group) cacheConsumer(c *Consumer) {
	if g.consumers == nil {
		g.consumers = make(map[uint64]*Consumer)
	}
	g.consumers[c.number] = c
}

// consumerByNumber returns the consumer with the given number. Pending entries refer to their consumers by number.
func (g *Group) consumerByNumber(number uint64) *Consumer {
	if c := g.loadedConsumer(number); c != nil {
		return c
	}
	name, ok := g.s.Tx.GetConstantSubRow(g.s.DB, g.s.key, g.s.row.Version, binary.BigEndian.AppendUint64(g.rowNamePrefix(numberTag), number))
	if !ok {
		check(errCorrupt)
	}
	value, ok := g.s.getSubRow(store.SubGroup, append(g.rowNamePrefix(consumerTag), name...))
	if !ok {
		check(errCorrupt)
	}
	return g.decodeConsumer(name, value)
}

// CreateConsumer creates a consumer. The group must not have one of that name.
func (g *Group) CreateConsumer(name []byte) *Consumer {
	c := g.addConsumer(name)
	g.s.Notify("xgroup-createconsumer", g.s.key)
	c.MarkSeen()
	return c
}

func (g *Group) addConsumer(name []byte) *Consumer {
	c := &Consumer{g: g, Name: name, ConsumerInfo: ConsumerInfo{number: g.next}, changed: true}
	g.next++
	g.GroupInfo.Consumers++
	g.putRow(binary.BigEndian.AppendUint64(g.rowNamePrefix(numberTag), c.number), name, 0)
	g.cacheConsumer(c)
	return c
}

func (c *Consumer) save() {
	if !c.changed {
		return
	}
	f := c.fields()
	c.g.s.Buf.edit = appendNumbers(c.g.s.Buf.edit[:0], f[:]...)
	name := append(c.g.rowNamePrefix(consumerTag), c.Name...)
	c.g.putRow(name, c.g.s.Buf.edit, c.size)
	c.size, c.changed = store.SubSize(name, c.g.s.Buf.edit), false
}

// DeleteConsumer removes a consumer and its pending entries. Each entry's row is deleted individually. A large
// per-consumer index of the entries is removed with one range deletion. If the entries are too many for one
// transaction, DeleteConsumer changes nothing and returns store.ErrTooLarge.
func (g *Group) DeleteConsumer(c *Consumer) error {
	if err := g.s.checkTxSize(c.Pending, 1); err != nil {
		return err
	}
	few := c.Pending <= groupRows
	c.EachPending(StreamID{}, func(id StreamID) bool {
		p, ok := g.PendingEntry(id)
		if !ok {
			check(errCorrupt)
		}
		g.deleteRow(g.pendingRowName(id), p.size)
		if few {
			g.deleteRow(g.consumerPendingRowName(c.number, id), ownedName)
		} else {
			g.bytes -= ownedName
			g.s.row.Bytes -= ownedName
			g.s.row.Groups -= ownedName
		}
		g.GroupInfo.Pending--
		return true
	})
	if !few {
		s := g.s
		s.Buf.from = binary.BigEndian.AppendUint64(appendMember(s.Buf.from[:0], g.number, ownedTag), c.number)
		s.Buf.to = append(append(s.Buf.to[:0], s.Buf.from...), MaxStreamID.appendBigEndian(nil)...)
		s.Buf.to = append(s.Buf.to, 0)
		s.Tx.DeleteSubRowRange(s.DB, s.key, s.row.Version, store.SubGroup, s.Buf.from, s.Buf.to)
	}
	number := binary.BigEndian.AppendUint64(g.rowNamePrefix(numberTag), c.number)
	g.deleteRow(number, store.SubSize(number, c.Name))
	if c.size > 0 {
		g.deleteRow(append(g.rowNamePrefix(consumerTag), c.Name...), c.size)
	}
	c.changed = false // Save must not write its row again.
	delete(g.consumers, c.number)
	g.GroupInfo.Consumers--
	g.changed = true
	return nil
}

// EachConsumer calls fn for each consumer in name order, until fn returns false. The Consumer is only valid during the
// call.
func (g *Group) EachConsumer(fn func(c *Consumer) bool) {
	if g.Consumers == 0 {
		return
	}
	b := store.Bounds{From: appendMember(nil, g.number, consumerTag), To: appendMember(nil, g.number, consumerTag+1)}
	for name, value := range g.s.Tx.SubRows(g.s.DB, g.s.key, g.s.row.Version, store.SubGroup, b) {
		info, err := readConsumer(value)
		check(err)
		if !fn(&Consumer{g: g, Name: name[memberPrefix+1:], ConsumerInfo: info}) {
			return
		}
	}
}
