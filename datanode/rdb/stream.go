package rdb

// StreamID is the ID of a stream entry.
type StreamID struct{ MS, Seq uint64 }

// StreamPartKind says what a StreamPart is.
type StreamPartKind uint8

// The parts of a stream in the order in which they are stored (rdb.c), each with the fields of StreamPart that it sets.
const (
	// For each node:
	StreamMasterID StreamPartKind = iota // Text
	StreamListpack                       // Text holds the node's entries.

	StreamInfo // ID is the last ID. MaxDeleted, and Count of all entries ever added, are 0 in TypeStream5.

	// For each consumer group:
	StreamGroup        // Text is its name, ID the last delivered, and Count the entries read (0 in TypeStream5).
	StreamPendingList  // Count parts of the kind StreamPending follow.
	StreamPending      // ID, MS of the last delivery, and Count of deliveries.
	StreamPendingEnd   // The group's consumers follow, each from StreamConsumer to StreamConsumerEnd.
	StreamConsumer     // Text is its name, MS the seen time, and ActiveMS the active time.
	StreamOwnedList    // Count parts of the kind StreamOwned follow.
	StreamOwned        // ID of a pending entry.
	StreamConsumerEnd  // Follows the consumer's last pending entry.
	StreamReleasedList // Count parts of the kind StreamOwned follow, which XNACK has left without a consumer.
	StreamGroupEnd

	// For each producer of idempotent XADD:
	StreamProducer      // Text
	StreamIdempotencyID // Text
)

// StreamPart is one part of a stream. Times are in Unix milliseconds.
//
// The bytes of Text are reliable only when the decoder reads an in-memory payload. A file's buffer is reused by the next
// read, which for some kinds happens before the part is visited.
type StreamPart struct {
	Kind           StreamPartKind
	Text           EncodedString
	ID, MaxDeleted StreamID
	Count          uint64
	MS, ActiveMS   uint64
}

// Stream reads a stream and calls visit for each of its parts, until the decoder stops. visit may stop it.
func (d *Decoder) Stream(t Type, visit func(StreamPart)) {
	emit := func(p StreamPart) {
		if d.Err == nil {
			visit(p)
		}
	}
	d.forEachItem(func() {
		emit(StreamPart{Kind: StreamMasterID, Text: d.EncodedString()})
		emit(StreamPart{Kind: StreamListpack, Text: d.EncodedString()})
	})
	// The stored length and first ID are skipped: both follow from the nodes, and Redis loads files in which the length
	// is wrong.
	d.Length()
	info := StreamPart{Kind: StreamInfo, ID: d.readStreamID()}
	if t != TypeStream5 {
		d.readStreamID()
		info.MaxDeleted, info.Count = d.readStreamID(), d.Length()
	}
	emit(info)
	d.forEachItem(func() { d.readStreamGroup(t, emit) })
	if t >= TypeStream86 {
		d.readStreamProducers(emit)
	}
}

func (d *Decoder) readStreamGroup(t Type, emit func(StreamPart)) {
	list := func(kind StreamPartKind, item func() StreamPart) {
		n := d.readCount()
		emit(StreamPart{Kind: kind, Count: n})
		for ; n > 0 && d.Err == nil; n-- {
			emit(item())
		}
	}
	owned := func() StreamPart { return StreamPart{Kind: StreamOwned, ID: d.readRawStreamID()} }

	group := StreamPart{Kind: StreamGroup, Text: d.EncodedString(), ID: d.readStreamID()}
	if t != TypeStream5 {
		group.Count = d.Length()
	}
	emit(group)
	list(StreamPendingList, func() StreamPart {
		return StreamPart{Kind: StreamPending, ID: d.readRawStreamID(), MS: d.Uint(8), Count: d.Length()}
	})
	emit(StreamPart{Kind: StreamPendingEnd})
	d.forEachItem(func() {
		consumer := StreamPart{Kind: StreamConsumer, Text: d.EncodedString(), MS: d.Uint(8)}
		consumer.ActiveMS = consumer.MS // Before Redis 7.2, the active time is the seen time.
		if t >= TypeStream72 {
			consumer.ActiveMS = d.Uint(8)
		}
		emit(consumer)
		list(StreamOwnedList, owned)
		emit(StreamPart{Kind: StreamConsumerEnd})
	})
	if t == TypeStream88 {
		list(StreamReleasedList, owned)
	}
	emit(StreamPart{Kind: StreamGroupEnd})
}

func (d *Decoder) readStreamProducers(emit func(StreamPart)) {
	d.Length() // how long IDs are kept
	d.Length() // how many are kept
	d.forEachItem(func() {
		emit(StreamPart{Kind: StreamProducer, Text: d.EncodedString()})
		d.forEachItem(func() {
			emit(StreamPart{Kind: StreamIdempotencyID, Text: d.EncodedString()})
			d.readStreamID()
		})
	})
	d.Length()
	d.Length()
}

func (d *Decoder) readStreamID() StreamID { return StreamID{d.Length(), d.Length()} }

// readRawStreamID reads an ID of 16 bytes.
func (d *Decoder) readRawStreamID() StreamID { return StreamID{d.BigEndian(8), d.BigEndian(8)} }
