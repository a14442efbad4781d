package datatype

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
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

	activeTimes []byte // The part of the trailer that belongs to the remaining consumers.

	bytes      int // The size of all rows, not counting the key.
	spillBytes int // The same, with the key counted in each row.
	entries    uint64
	master     StreamID // The master ID of the current node.
	last       StreamID // The ID of the last entry read.
	row        []byte   // The row of that entry.
	text, node []byte   // Buffers for decoded strings.

	group                   dumpGroup
	pending                 []dumpPending // The pending entries of the current group.
	groupName, consumerName dumpName
}

// readStream reads a stream's whole dump, and returns the size of its rows. The error is ErrDump if it is malformed, and
// store.ErrTooLarge if one transaction could not write it.
func (d *Dump) readStream(key int, to *Stream) (bytes int, err error) {
	s := streamDump{r: d.newReader(), form: d.form, key: key, to: to}
	if to != nil {
		to.Create()
		s.activeTimes = d.activeTimes()
	}
	err = s.read()
	return s.bytes, err
}

func (s *streamDump) read() error {
	s.r.Stream(s.form, s.visit)
	return s.r.Err
}

func (s *streamDump) visit(p rdb.StreamPart) {
	g := &s.group
	switch p.Kind {
	case rdb.StreamMasterID:
		if id := s.r.decode(p.Text, &s.text); len(id) == streamIDSize {
			s.master = streamIDOf(id)
		} else {
			s.r.Fail()
		}
	case rdb.StreamListpack:
		s.readNode(s.r.decode(p.Text, &s.node))
	case rdb.StreamInfo:
		s.setInfo(p)
	case rdb.StreamGroup:
		s.readSortedName(&s.groupName, p.Text)
		*g = dumpGroup{last: StreamID(p.ID), read: p.Count}
		s.consumerName.seen = false
	case rdb.StreamPendingList:
		s.reservePending(p.Count)
	case rdb.StreamPending:
		if n := len(s.pending); n > 0 && !s.pending[n-1].id.Less(StreamID(p.ID)) {
			s.r.Fail()
		}
		s.pending = append(s.pending, dumpPending{id: StreamID(p.ID), ms: p.MS, count: p.Count})
	case rdb.StreamPendingEnd:
		s.addGroup()
	case rdb.StreamConsumer:
		s.readSortedName(&s.consumerName, p.Text)
		if g.to != nil {
			g.owner = g.to.addConsumer(s.consumerName.text)
			g.owner.SeenMS = p.MS
			g.owner.active = s.nextActiveTime(p.ActiveMS) + 1
		}
	case rdb.StreamOwnedList:
		// The consumer's rows are charged here rather than at StreamConsumer, because the decoder has now checked the
		// count of its pending entries. A bad count thus gives ErrDump, and not errDumpTooLarge.
		s.chargeRows(2, 2*len(s.consumerName.text)+consumerRowsBytes)
	case rdb.StreamOwned:
		s.assignPending(StreamID(p.ID))
	case rdb.StreamConsumerEnd:
		if g.to != nil {
			g.owner.save()
			delete(g.to.consumers, g.owner.number) // Don't accumulate consumers in memory.
		}
	case rdb.StreamReleasedList:
		if p.Count > 0 {
			s.addReleasedConsumer()
		}
	case rdb.StreamGroupEnd:
		if g.owned != len(s.pending) {
			s.r.Fail()
		}
		if g.to != nil {
			g.to.Save()
		}
	case rdb.StreamProducer, rdb.StreamIdempotencyID:
		// These are validated and dropped, so a producer that retries after a migration adds its entry again.
		s.r.decode(p.Text, &s.text)
	}
}

// chargeRows accounts for rows that restoring the stream would write.
func (s *streamDump) chargeRows(rows, bytes int) {
	s.bytes += bytes
	s.spillBytes += bytes + rows*s.key
	if (s.bytes > store.MaxTxBytes || s.spillBytes > store.MaxSpillBytes) && !s.r.unbounded {
		s.r.Stop(errDumpTooLarge)
	}
}

// readNode reads the entries in a node's listpack.
func (s *streamDump) readNode(blob []byte) {
	if s.r.Err != nil {
		return
	}
	p := packedReader{r: decoder(blob)}
	p.openListpack()
	live, deleted, fields := p.nextIntEntry(), p.nextIntEntry(), p.nextIntEntry()
	shared := p // where the fields of the first entry begin
	for i := int64(0); i < fields && p.r.Err == nil; i++ {
		p.nextListpackEntry(&p.first)
	}
	if p.nextIntEntry() != 0 || fields < 1 {
		p.r.Fail()
	}
	for s.r.Err == nil && p.more() {
		if s.readEntry(&p, shared, fields) {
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
func (s *streamDump) readEntry(p *packedReader, shared packedReader, fields int64) bool {
	flags := p.nextIntEntry()
	id := StreamID{s.master.MS + uint64(p.nextIntEntry()), s.master.Seq + uint64(p.nextIntEntry())}
	names, parts := &shared, int64(3)
	if flags&entrySameFields == 0 {
		names, fields = p, p.nextIntEntry()
		parts += 1 + fields
	}
	deleted := flags&entryDeleted != 0
	// Deleted entries aren't copied: each could repeat a long shared field name at no cost in the dump.
	keep := (s.to != nil || s.onEntry != nil) && !deleted
	size := 0
	s.row = binary.AppendUvarint(s.row[:0], 2*uint64(fields))
	for i := int64(0); i < fields && p.r.Err == nil; i++ {
		s.r.memory.budget().Spend(2 * work.CachedRow)
		size += s.measureAndMaybeAppend(names.nextListpackEntry(&s.text), keep)
		size += s.measureAndMaybeAppend(p.nextListpackEntry(&s.text), keep)
	}
	if p.nextIntEntry() != parts+fields || fields < 1 {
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
	s.chargeRows(1, streamIDSize+size)
	if s.to != nil {
		s.to.add(id, s.row)
	}
	if s.onEntry != nil && s.r.Err == nil {
		s.r.Err = s.onEntry(id, s.row)
	}
	return true
}

// measureAndMaybeAppend returns the size of a string in the entry's row, and appends it to the row if keep is set.
func (s *streamDump) measureAndMaybeAppend(text []byte, keep bool) int {
	if keep {
		s.row = appendChunk(s.row, text)
	}
	return chunkSize(len(text))
}

// setInfo takes the stream's metadata. The first ID is already known from the entries.
func (s *streamDump) setInfo(p rdb.StreamPart) {
	s.groups = s.r.Rest
	i := &s.info
	i.Last, i.MaxDeleted, i.Added = StreamID(p.ID), StreamID(p.MaxDeleted), p.Count
	if s.form == rdb.TypeStream5 {
		i.Added = s.entries
	}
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

// dumpGroup is the consumer group that is being read.
type dumpGroup struct {
	last  StreamID
	read  uint64
	owned int // The number of pending entries that have an owner so far.

	to    *Group    // Nil if the dump is only validated.
	owner *Consumer // The consumer of to that gets the next pending entries.
}

// dumpName is the latest of a series of names that must ascend.
type dumpName struct {
	text []byte
	seen bool
}

// readSortedName decodes a name into last, and fails the decoder unless it sorts after the previous one.
func (s *streamDump) readSortedName(last *dumpName, encoded rdb.EncodedString) {
	name := s.r.decode(encoded, &s.text)
	if last.seen && bytes.Compare(name, last.text) <= 0 {
		s.r.Fail()
	}
	if len(name) > NameMax {
		s.r.Stop(ErrLongName)
	}
	last.text, last.seen = append(last.text[:0], name...), true
}

// reservePending makes room for the n pending entries of a group. It checks the limits before it allocates.
func (s *streamDump) reservePending(n uint64) {
	if n > uint64(len(s.r.Rest)/pendingBytes) {
		s.r.Fail()
		return
	}
	if s.chargeRows(2*int(n), int(n)*pendingRowsBytes); s.r.Err != nil {
		return
	}
	if more := int(n) - cap(s.pending); more > 0 {
		s.r.memory.grow(more * dumpPendingBytes)
	}
	s.pending = slices.Grow(s.pending[:0], int(n))
}

func (s *streamDump) addGroup() {
	g, name := &s.group, s.groupName.text
	s.chargeRows(1, len(name)+groupRowBytes)
	if s.onGroup != nil {
		s.onGroup(name, g.last)
	}
	if s.to != nil {
		if s.form == rdb.TypeStream5 {
			g.read = uint64(s.to.entriesAddedThrough(g.last))
		}
		g.to = s.to.CreateGroup(name, g.last, int64(g.read))
	}
}

// assignPending gives a pending entry to the current owner.
func (s *streamDump) assignPending(id StreamID) {
	i, found := slices.BinarySearchFunc(s.pending, id, func(p dumpPending, id StreamID) int { return p.id.Compare(id) })
	if !found || s.pending[i].owned {
		s.r.Fail()
		return
	}
	g, p := &s.group, &s.pending[i]
	p.owned = true
	g.owned++
	if g.to != nil {
		g.to.RecordDelivery(id, g.owner, nil, p.ms, p.count)
	}
}

func (s *streamDump) addReleasedConsumer() {
	s.chargeRows(2, 2*len(ReleasedConsumer)+consumerRowsBytes)
	if g := &s.group; g.to != nil {
		g.owner = g.to.EnsureReleasedConsumer()
	}
}
