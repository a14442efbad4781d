package rdb

// A stream is stored as follows (rdb.c). Each list is preceded by its length.
//
//	nodes: a master ID and a listpack, both as strings
//	StreamInfo
//	groups: StreamGroup
//		pending entries: StreamPending
//		consumers: StreamConsumer, and a list of RawStreamID
//		released entries: RawStreamID (TypeStream88)
//	StreamProducers

// StreamID is the ID of a stream entry.
type StreamID struct{ MS, Seq uint64 }

func (d *Decoder) streamID() StreamID { return StreamID{d.Length(), d.Length()} }

// RawStreamID reads an ID of 16 bytes.
func (d *Decoder) RawStreamID() StreamID { return StreamID{d.BigEndian(8), d.BigEndian(8)} }

// StreamInfo reads a stream's metadata. TypeStream5 only has the last ID. The stored length and first ID are skipped:
// both follow from the nodes, and Redis loads files in which the length is wrong.
func (d *Decoder) StreamInfo(t Type) (last, maxDeleted StreamID, entriesAdded uint64) {
	d.Length()
	if last = d.streamID(); t != TypeStream5 {
		d.streamID()
		maxDeleted, entriesAdded = d.streamID(), d.Length()
	}
	return last, maxDeleted, entriesAdded
}

// StreamGroup reads the header of a consumer group. TypeStream5 doesn't have entriesRead.
func (d *Decoder) StreamGroup(t Type) (name EncodedString, lastDelivered StreamID, entriesRead uint64) {
	if name, lastDelivered = d.EncodedString(), d.streamID(); t != TypeStream5 {
		entriesRead = d.Length()
	}
	return name, lastDelivered, entriesRead
}

// StreamPending reads an entry of a group's pending entries list.
func (d *Decoder) StreamPending() (id StreamID, deliveredMS, deliveries uint64) {
	return d.RawStreamID(), d.Uint(8), d.Length()
}

// StreamConsumer reads the header of a consumer. Before Redis 7.2, the active time is the seen time.
func (d *Decoder) StreamConsumer(t Type) (name EncodedString, seenMS, activeMS uint64) {
	if name, seenMS = d.EncodedString(), d.Uint(8); t < TypeStream72 {
		return name, seenMS, seenMS
	}
	return name, seenMS, d.Uint(8)
}

// StreamProducers reads the state of idempotent XADD, which Atoll doesn't keep, and reports whether it has any
// idempotency IDs. It passes each string to visit.
func (d *Decoder) StreamProducers(t Type, visit func(EncodedString)) (hasIDs bool) {
	if t < TypeStream86 {
		return false
	}
	d.Length() // how long IDs are kept
	d.Length() // how many are kept
	d.Repeat(func() {
		visit(d.EncodedString())
		d.Repeat(func() {
			visit(d.EncodedString())
			d.streamID()
			hasIDs = true
		})
	})
	d.Length()
	d.Length()
	return hasIDs
}

func (r *Reader) skipStream(t Type) {
	d := &r.dec
	d.Repeat(d.skipPair)
	d.StreamInfo(t)
	d.Repeat(func() {
		d.StreamGroup(t)
		d.Repeat(func() { d.StreamPending() })
		d.Repeat(func() {
			d.StreamConsumer(t)
			d.Repeat(func() { d.RawStreamID() })
		})
		if t == TypeStream88 {
			d.Repeat(func() {
				d.RawStreamID()
				r.changed = "stream whose entries released by XNACK get a consumer"
			})
		}
	})
	if d.StreamProducers(t, func(EncodedString) {}) {
		r.lost = "idempotency ids of a stream"
	}
}
