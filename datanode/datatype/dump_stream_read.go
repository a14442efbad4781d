package datatype

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// A stream's dump has its entries in nodes (t_stream.c), followed by its metadata and its groups. A node consists of a
// master ID and a listpack. The listpack starts with the numbers of live and deleted entries, the field names of the
// first entry, and 0. Then each stream entry has: flags, its ID relative to the master ID, its field names (omitted if
// they equal the first entry's), its values, and the number of listpack items that it took.
const (
	entryDeleted    = 1
	entrySameFields = 2

	pendingBytes = streamIDSize + timeBytes + 1 // The minimum size of a pending entry in a dump.

	// Approximate sizes of rows, not counting names.
	groupRowBytes     = 40
	consumerRowsBytes = memberPrefix + 1 + memberPrefix + 1 + 8 + 16
	pendingRowsBytes  = pendingName + ownedName + 10
)

// streamDump reads a stream's dump from start to end. It writes the content to s.to, or only validates the dump if s.to
// is nil. IDs and names must be in ascending order, as Redis writes them. That check also rules out duplicates.
type streamDump struct {
	r    dumpReader
	form rdb.Type
	to   *Stream
	key  int // The length of the stream's key.
	// onEntry and onGroup, unless nil, are called for each entry and each group. An error of onEntry ends the reading.
	onEntry func(id StreamID, row []byte) error
	onGroup func(name []byte, last StreamID)

	info   StreamInfo
	groups []byte // the rest of the dump, from its groups on

	bytes      int // The size of all rows, not counting the key.
	spillBytes int // The same, with the key counted in each row.
	entries    uint64
	last       StreamID      // The ID of the last entry read.
	row        []byte        // The row of that entry.
	pending    []dumpPending // The pending entries of the current group.
	// Buffers for decoded strings, and the previous names of a group and a consumer.
	text, node            []byte
	groupName, memberName []byte
}

// stream reads a stream's whole dump, and returns the size of its rows. The error is ErrDump if it is malformed, and
// store.ErrTooLarge if one transaction could not write it.
func (d *Dump) stream(key int, to *Stream) (bytes int, err error) {
	s := streamDump{r: d.reader(), form: d.form, key: key, to: to}
	if to != nil {
		to.Create()
	}
	err = s.read()
	return s.bytes, err
}

func (s *streamDump) read() error {
	for n := s.r.Count(); n > 0 && s.r.Err == nil; n-- {
		s.readNode()
	}
	s.readInfo()
	s.groups = s.r.Rest
	for i, n := uint64(0), s.r.Count(); i < n && s.r.Err == nil; i++ {
		s.readGroup(i == 0)
	}
	// The idempotency IDs are dropped, so a producer that retries after a migration adds its entry again.
	s.r.StreamProducers(s.form, func(text rdb.EncodedString) { s.r.decode(text, &s.text) })
	return s.r.Err
}

// addRows accounts for rows that restoring the stream would write.
func (s *streamDump) addRows(rows, bytes int) {
	s.bytes += bytes
	s.spillBytes += bytes + rows*s.key
	if (s.bytes > store.MaxTxBytes || s.spillBytes > store.MaxSpillBytes) && !s.r.unbounded {
		s.r.Stop(errDumpTooLarge)
	}
}

// readNode reads one node and its entries.
func (s *streamDump) readNode() {
	id := s.r.text(&s.text)
	if len(id) != streamIDSize {
		s.r.Fail()
		return
	}
	from := streamIDOf(id)
	blob := s.r.text(&s.node)
	if s.r.Err != nil {
		return
	}
	p := packedReader{r: decoder(blob)}
	p.openListpack()
	live, deleted, fields := p.integerPart(), p.integerPart(), p.integerPart()
	shared := p // where the fields of the first entry begin
	for i := int64(0); i < fields && p.r.Err == nil; i++ {
		p.listpackPart(&p.first)
	}
	if p.integerPart() != 0 || fields < 1 {
		p.r.Fail()
	}
	for s.r.Err == nil && p.more() {
		if s.readEntry(&p, from, shared, fields) {
			live--
		} else {
			deleted--
		}
	}
	if p.r.Err != nil || live != 0 || deleted != 0 {
		s.r.Fail()
	}
}

// readEntry reads one entry, and returns false if it is marked as deleted.
func (s *streamDump) readEntry(p *packedReader, from StreamID, shared packedReader, fields int64) bool {
	flags := p.integerPart()
	id := StreamID{from.MS + uint64(p.integerPart()), from.Seq + uint64(p.integerPart())}
	names, parts := &shared, int64(3)
	if flags&entrySameFields == 0 {
		names, fields = p, p.integerPart()
		parts += 1 + fields
	}
	deleted := flags&entryDeleted != 0
	// Deleted entries aren't copied: each could repeat a long shared field name at no cost in the dump.
	keep := (s.to != nil || s.onEntry != nil) && !deleted
	size := 0
	s.row = binary.AppendUvarint(s.row[:0], 2*uint64(fields))
	for i := int64(0); i < fields && p.r.Err == nil; i++ {
		size += s.chunk(names.listpackPart(&s.text), keep)
		size += s.chunk(p.listpackPart(&s.text), keep)
	}
	if p.integerPart() != parts+fields || fields < 1 {
		p.r.Fail()
	}
	if deleted || p.r.Err != nil {
		return false
	}
	if !s.last.Less(id) {
		p.r.Fail()
	}
	s.last = id
	if s.entries++; s.entries == 1 {
		s.info.First = id
	}
	s.addRows(1, streamIDSize+size)
	if s.to != nil {
		s.to.add(id, s.row)
	}
	if s.onEntry != nil && s.r.Err == nil {
		s.r.Err = s.onEntry(id, s.row)
	}
	return true
}

// chunk returns the size of a string in the entry's row, and appends it to the row if keep is set.
func (s *streamDump) chunk(text []byte, keep bool) int {
	if keep {
		s.row = appendChunk(s.row, text)
	}
	return chunkSize(len(text))
}

// readInfo reads the stream's metadata. The first ID is already known from the entries.
func (s *streamDump) readInfo() {
	last, maxDeleted, added := s.r.StreamInfo(s.form)
	if s.form == rdb.TypeStream5 {
		added = s.entries
	}
	i := &s.info
	i.Last, i.MaxDeleted, i.Added = StreamID(last), StreamID(maxDeleted), added
	if i.Last.Less(s.last) {
		s.r.Fail()
	}
	if s.to != nil {
		s.to.SetID(i.Last, &i.Added, i.MaxDeleted)
	}
}

// dumpPendingBytes is the size of a dumpPending in memory.
const dumpPendingBytes = 40

// dumpPending is a pending entry of a group. Its owner is only known once the consumers are read.
type dumpPending struct {
	id        StreamID
	ms, count uint64
	owned     bool
}

func (s *streamDump) readGroup(first bool) {
	name, id, read := s.r.StreamGroup(s.form)
	last := StreamID(id)
	s.groupName = s.nameAfter(name, s.groupName, first)
	s.readPending()
	s.addRows(1, len(s.groupName)+groupRowBytes)
	if s.onGroup != nil {
		s.onGroup(s.groupName, last)
	}
	var g *Group
	if s.to != nil {
		if s.form == rdb.TypeStream5 {
			read = uint64(s.to.distance(last))
		}
		g = s.to.CreateGroup(s.groupName, last, int64(read))
	}
	owned := 0
	for i, n := uint64(0), s.r.Count(); i < n && s.r.Err == nil; i++ {
		owned += s.readConsumer(g, i == 0)
	}
	if s.form == rdb.TypeStream88 {
		owned += s.readReleased(g)
	}
	if owned != len(s.pending) {
		s.r.Fail()
	}
	if g != nil {
		g.Save()
	}
}

// nameAfter decodes a name, and fails the decoder unless the name sorts after last. It returns a copy of the name,
// which reuses the memory of last.
func (s *streamDump) nameAfter(encoded rdb.EncodedString, last []byte, first bool) []byte {
	name := s.r.decode(encoded, &s.text)
	if !first && bytes.Compare(name, last) <= 0 {
		s.r.Fail()
	}
	if len(name) > NameMax {
		s.r.Stop(ErrLongName)
	}
	return append(last[:0], name...)
}

func (s *streamDump) readPending() {
	n := s.r.Count()
	if n > uint64(len(s.r.Rest)/pendingBytes) {
		s.r.Fail()
		n = 0
	}
	if s.addRows(2*int(n), int(n)*pendingRowsBytes); s.r.Err != nil { // Checked before the allocation.
		n = 0
	}
	if more := int(n) - cap(s.pending); more > 0 {
		s.r.memory.grow(more * dumpPendingBytes)
	}
	s.pending = slices.Grow(s.pending[:0], int(n))
	for i := range n {
		id, ms, count := s.r.StreamPending()
		p := dumpPending{id: StreamID(id), ms: ms, count: count}
		if i > 0 && !s.pending[i-1].id.Less(p.id) {
			s.r.Fail()
		}
		s.pending = append(s.pending, p)
	}
}

// readConsumer reads a consumer and its pending entries, and returns their number.
func (s *streamDump) readConsumer(g *Group, first bool) int {
	name, seen, active := s.r.StreamConsumer(s.form)
	s.memberName = s.nameAfter(name, s.memberName, first)
	n := s.r.Count()
	s.addRows(2, 2*len(s.memberName)+consumerRowsBytes)
	var c *Consumer
	if g != nil {
		c = g.addConsumer(s.memberName)
		c.SeenMS, c.active = seen, active+1
	}
	s.readOwned(g, c, n)
	if g != nil {
		c.save()
		delete(g.consumers, c.number) // Don't accumulate consumers in memory.
	}
	return int(n)
}

// readOwned reads the IDs of n pending entries, and assigns them to a consumer.
func (s *streamDump) readOwned(g *Group, c *Consumer, n uint64) {
	for range n {
		id := StreamID(s.r.RawStreamID())
		i, found := slices.BinarySearchFunc(s.pending, id, func(p dumpPending, id StreamID) int { return p.id.Compare(id) })
		if s.r.Err != nil || !found || s.pending[i].owned {
			s.r.Fail()
			return
		}
		p := &s.pending[i]
		p.owned = true
		if g != nil {
			g.Deliver(id, c, nil, p.ms, p.count)
		}
	}
}

// releasedName is the consumer that is given the pending entries that XNACK has left without an owner. In Atoll every
// pending entry needs an owner. XAUTOCLAIM still finds these entries, because it ignores owners.
const releasedName = "released"

// readReleased reads the pending entries that have no consumer, and returns their number.
func (s *streamDump) readReleased(g *Group) int {
	n := s.r.Count()
	if n == 0 || s.r.Err != nil {
		return 0
	}
	s.addRows(2, 2*len(releasedName)+consumerRowsBytes)
	var c *Consumer
	if g != nil {
		var there bool
		if c, there = g.Consumer([]byte(releasedName)); !there {
			c = g.addConsumer([]byte(releasedName))
		}
	}
	s.readOwned(g, c, n)
	return int(n)
}
