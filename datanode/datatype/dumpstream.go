package datatype

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
)

// A dump of a stream has its entries in nodes (t_stream.c), then what it knows of itself, and its groups. A node is the id from which its entries
// count, and a listpack: how many entries there are, and were deleted; the fields of the first one, and 0; and of each entry flags, its id, its
// fields, unless they are those of the first, with their values, and how many parts that was.
const (
	entryDeleted    = 1
	entrySameFields = 2

	pendingBytes = streamIDSize + timeBytes + 1 // of a pending entry in a dump, at least

	// What rows take beside names, about.
	groupRowBytes     = 40
	consumerRowsBytes = memberPrefix + 1 + memberPrefix + 1 + 8 + 16
	pendingRowsBytes  = pendingName + ownedName + 10
)

// streamDump reads the dump of a stream from its start to its end. What it finds it writes to a stream, if it has one: without, it only
// looks, and copies nothing. Ids and names come in their order, as Redis writes them, so none comes twice.
type streamDump struct {
	r    dumpReader
	form uint16
	to   *Stream
	key  int // bytes of its name
	// onEntry and onGroup, unless nil, are called for each entry and each group. An error of onEntry ends the reading.
	onEntry func(id StreamID, row []byte) error
	onGroup func(name []byte, last StreamID)

	info   StreamInfo
	groups []byte // the rest of the dump, from its groups on

	bytes   int // of all rows, without the key's name
	run     int // of all rows, with the key's name in each
	entries uint64
	last    StreamID      // of the last entry
	row     []byte        // its
	pending []dumpPending // in the group
	// what texts are put into that don't lie there as they are, and the last names of a group and a consumer
	text, node            []byte
	groupName, memberName []byte
}

// stream reads all of a stream's dump, and returns what its rows take. It is ErrDump where anything is wrong, and store.ErrTooLarge where one
// run could not write it.
func (d *Dump) stream(key int, to *Stream) (bytes int, err error) {
	s := streamDump{r: d.reader(), form: d.form, key: key, to: to}
	if to != nil {
		to.Create()
	}
	err = s.read()
	return s.bytes, err
}

func (s *streamDump) read() error {
	for n := s.r.count(); n > 0 && s.r.err == nil; n-- {
		s.readNode()
	}
	s.readInfo()
	s.groups = s.r.b
	for i, n := uint64(0), s.r.count(); i < n && s.r.err == nil; i++ {
		s.readGroup(i == 0)
	}
	if s.form >= dumpStream86 {
		s.readProducers()
	}
	return s.r.err
}

// counts adds rows to what a run would have to write.
func (s *streamDump) counts(rows, bytes int) {
	s.bytes += bytes
	s.run += bytes + rows*s.key
	if (s.bytes > store.MaxRunBytes || s.run > store.MaxAheadBytes) && !s.r.unbounded && s.r.err == nil {
		s.r.b, s.r.err = nil, errDumpTooLarge
	}
}

// readNode reads entries.
func (s *streamDump) readNode() {
	id := s.r.text(&s.text)
	if len(id) != streamIDSize {
		s.r.fail()
		return
	}
	from := streamIDOf(id)
	blob := s.r.text(&s.node)
	if s.r.err != nil {
		return
	}
	p := dumpParts{r: dumpReader{b: blob}}
	p.openListpack()
	live, deleted, fields := p.integerPart(), p.integerPart(), p.integerPart()
	shared := p // where the fields of the first entry begin
	for i := int64(0); i < fields && p.r.err == nil; i++ {
		p.listpackPart(&p.first)
	}
	if p.integerPart() != 0 || fields < 1 {
		p.r.fail()
	}
	for s.r.err == nil && p.more() {
		if s.readEntry(&p, from, shared, fields) {
			live--
		} else {
			deleted--
		}
	}
	if p.r.err != nil || live != 0 || deleted != 0 {
		s.r.fail()
	}
}

// readEntry reads one, and reports whether it is there: those that were deleted are passed over.
func (s *streamDump) readEntry(p *dumpParts, from StreamID, shared dumpParts, fields int64) bool {
	flags := p.integerPart()
	id := StreamID{from.MS + uint64(p.integerPart()), from.Seq + uint64(p.integerPart())}
	names, parts := &shared, int64(3)
	if flags&entrySameFields == 0 {
		names, fields = p, p.integerPart()
		parts += 1 + fields
	}
	deleted := flags&entryDeleted != 0
	keep := (s.to != nil || s.onEntry != nil) && !deleted // one that isn't there may have a long name, which takes it no bytes
	size := 0
	s.row = binary.AppendUvarint(s.row[:0], 2*uint64(fields))
	for i := int64(0); i < fields && p.r.err == nil; i++ {
		size += s.chunk(names.listpackPart(&s.text), keep)
		size += s.chunk(p.listpackPart(&s.text), keep)
	}
	if p.integerPart() != parts+fields || fields < 1 {
		p.r.fail()
	}
	if deleted || p.r.err != nil {
		return false
	}
	if !s.last.Less(id) {
		p.r.fail()
	}
	s.last = id
	if s.entries++; s.entries == 1 {
		s.info.First = id
	}
	s.counts(1, streamIDSize+size)
	if s.to != nil {
		s.to.add(id, s.row)
	}
	if s.onEntry != nil && s.r.err == nil {
		s.r.err = s.onEntry(id, s.row)
	}
	return true
}

// chunk returns the size of a string in the entry's row, and adds it if that is to be kept.
func (s *streamDump) chunk(text []byte, keep bool) int {
	if keep {
		s.row = appendChunk(s.row, text)
	}
	return chunkSize(len(text))
}

// readInfo reads what the stream knows of itself. The first entry is known already; Redis before 7 has counted nothing else.
// The stored length is ignored: some files have one that differs from the entries in their nodes, and Redis loads them.
func (s *streamDump) readInfo() {
	s.r.plain()
	i := &s.info
	i.Last, i.Added = s.r.streamID(), s.entries
	if s.form != dumpStream5 {
		s.r.streamID()
		i.MaxDeleted, i.Added = s.r.streamID(), s.r.plain()
	}
	if i.Last.Less(s.last) {
		s.r.fail()
	}
	if s.to != nil {
		s.to.SetID(i.Last, &i.Added, i.MaxDeleted)
	}
}

// dumpPendingBytes is the size of a dumpPending in memory.
const dumpPendingBytes = 40

// dumpPending is an entry that is pending in a group. Whose it is comes with the consumers.
type dumpPending struct {
	id        StreamID
	ms, count uint64
	owned     bool
}

func (s *streamDump) readGroup(first bool) {
	s.groupName = s.nameAfter(s.groupName, first)
	last, read := s.r.streamID(), uint64(0)
	if s.form != dumpStream5 {
		read = s.r.plain()
	}
	s.readPending()
	s.counts(1, len(s.groupName)+groupRowBytes)
	if s.onGroup != nil {
		s.onGroup(s.groupName, last)
	}
	var g *Group
	if s.to != nil {
		if s.form == dumpStream5 {
			read = uint64(s.to.distance(last))
		}
		g = s.to.CreateGroup(s.groupName, last, int64(read))
	}
	owned := 0
	for i, n := uint64(0), s.r.count(); i < n && s.r.err == nil; i++ {
		owned += s.readConsumer(g, i == 0)
	}
	if s.form == dumpStream88 {
		owned += s.readReleased(g)
	}
	if owned != len(s.pending) {
		s.r.fail()
	}
	if g != nil {
		g.Save()
	}
}

// nameAfter reads a name that comes after another one, unless it is the first, and puts it in its place.
func (s *streamDump) nameAfter(last []byte, first bool) []byte {
	name := s.r.text(&s.text)
	if !first && bytes.Compare(name, last) <= 0 {
		s.r.fail()
	}
	if len(name) > NameMax && s.r.err == nil {
		s.r.b, s.r.err = nil, ErrLongName
	}
	return append(last[:0], name...)
}

func (s *streamDump) readPending() {
	n := s.r.count()
	if n > uint64(len(s.r.b)/pendingBytes) {
		s.r.fail()
		n = 0
	}
	if s.counts(2*int(n), int(n)*pendingRowsBytes); s.r.err != nil { // before there is memory for them
		n = 0
	}
	if more := int(n) - cap(s.pending); more > 0 {
		s.r.memory.grow(more * dumpPendingBytes)
	}
	s.pending = slices.Grow(s.pending[:0], int(n))
	for i := range n {
		p := dumpPending{id: s.r.rawID(), ms: s.r.number(timeBytes, false), count: s.r.plain()}
		if i > 0 && !s.pending[i-1].id.Less(p.id) {
			s.r.fail()
		}
		s.pending = append(s.pending, p)
	}
}

// readConsumer reads one with what is pending of it, and returns how much that is. Redis before 7.2 doesn't know when it last got something.
func (s *streamDump) readConsumer(g *Group, first bool) int {
	s.memberName = s.nameAfter(s.memberName, first)
	seen := s.r.number(timeBytes, false)
	active := seen
	if s.form >= dumpStream72 {
		active = s.r.number(timeBytes, false)
	}
	n := s.r.count()
	s.counts(2, 2*len(s.memberName)+consumerRowsBytes)
	var c *Consumer
	if g != nil {
		c = g.addConsumer(s.memberName)
		c.SeenMS, c.active = seen, active+1
	}
	s.readOwned(g, c, n)
	if g != nil {
		c.save()
		delete(g.consumers, c.number) // of which there may be many
	}
	return int(n)
}

// readOwned reads what is pending of one consumer.
func (s *streamDump) readOwned(g *Group, c *Consumer, n uint64) {
	for range n {
		id := s.r.rawID()
		i, found := slices.BinarySearchFunc(s.pending, id, func(p dumpPending, id StreamID) int { return p.id.Compare(id) })
		if s.r.err != nil || !found || s.pending[i].owned {
			s.r.fail()
			return
		}
		p := &s.pending[i]
		p.owned = true
		if g != nil {
			g.Deliver(id, c, nil, p.ms, p.count)
		}
	}
}
