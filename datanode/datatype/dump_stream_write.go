package datatype

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/rdb"
)

// The limits of a stream node, as in Redis' default configuration.
const (
	dumpStreamBytes   = 4 << 10
	dumpStreamEntries = 100

	listpackHeader = 6
)

// streamNode is the node that is being written, in the writer's listpack.
type streamNode struct {
	from    StreamID
	fields  Fields // The fields of the node's first entry.
	row     []byte // The buffer that backs fields.
	entries byte
}

func (w *dumpWriter) writeStream(space Space, key []byte) {
	s, _ := space.Stream(key)
	w.b = append(w.b, rdb.TypeStream7)
	w.writeNodes(func() uint32 { return w.writeStreamNodes(&s) })
	w.writeLengths(s.row.Count, s.Last.MS, s.Last.Seq, s.First.MS, s.First.Seq, s.MaxDeleted.MS, s.MaxDeleted.Seq, s.Added, s.Groups)
	s.EachGroup(w.writeGroup)
}

func (w *dumpWriter) writeStreamNodes(s *Stream) (nodes uint32) {
	more := true
	var n streamNode
	flush := func() {
		if n.entries > 0 {
			more = w.writeNode(&n)
			nodes++
		}
	}
	s.Each(StreamID{}, MaxStreamID, false, func(id StreamID, f Fields) bool {
		if n.entries == dumpStreamEntries || n.entries > 0 && len(w.pack)+len(f.p) > dumpStreamBytes {
			flush()
		}
		w.addStreamEntry(&n, id, f)
		return more
	})
	flush()
	return nodes
}

func (w *dumpWriter) writeLengths(list ...uint64) {
	for _, n := range list {
		w.b = rdb.AppendLength(w.b, n)
	}
}

// addListpackInt adds a number to the listpack.
func (w *dumpWriter) addListpackInt(v uint64) {
	w.startListpackEntry()
	start := len(w.pack)
	w.pack = appendPartInt(w.pack, int64(v))
	w.pack = appendBack(w.pack, len(w.pack)-start)
}

// addStreamEntry adds a stream entry to node n. For the node's first entry, it first writes the node's header.
func (w *dumpWriter) addStreamEntry(n *streamNode, id StreamID, f Fields) {
	if n.entries == 0 {
		n.from, n.row = id, append(n.row[:0], f.p...)
		n.fields = Fields{f.left, n.row}
		w.addListpackInt(0) // The number of entries. w.writeNode fills it in later.
		w.addListpackInt(0)
		w.addListpackInt(uint64(f.left / 2))
		for names := f; names.left > 0; names.Next() {
			w.addListpackString(names.Next())
		}
		w.addListpackInt(0)
	}
	n.entries++
	fields, parts := uint64(f.left/2), uint64(3)
	same := f.sameNames(n.fields)
	if same {
		w.addListpackInt(entrySameFields)
	} else {
		w.addListpackInt(0)
	}
	w.addListpackInt(id.MS - n.from.MS)
	w.addListpackInt(id.Seq - n.from.Seq)
	if !same {
		w.addListpackInt(fields)
		parts += 1 + fields
	}
	for f.left > 0 {
		if name := f.Next(); !same {
			w.addListpackString(name)
		}
		w.addListpackString(f.Next())
	}
	w.addListpackInt(parts + fields)
}

// sameNames reports whether two entries have the same fields in the same order.
func (f Fields) sameNames(g Fields) bool {
	if f.left != g.left {
		return false
	}
	for f.left > 0 {
		if string(f.Next()) != string(g.Next()) {
			return false
		}
		f.Next()
		g.Next()
	}
	return true
}

// writeNode writes the finished node, and reports whether to continue.
func (w *dumpWriter) writeNode(n *streamNode) bool {
	w.pack[listpackHeader] = n.entries // The count is below 128, so it takes one byte.
	n.entries = 0
	w.b = n.from.appendBigEndian(append(w.b, streamIDSize))
	return w.writeListpack()
}

func (w *dumpWriter) writeGroup(g *Group) bool {
	w.writeString(g.name)
	w.writeLengths(g.Last.MS, g.Last.Seq, uint64(g.EntriesRead()), g.GroupInfo.Pending)
	g.EachPending(StreamID{}, MaxStreamID, false, func(id StreamID, p Pending) bool {
		w.b = binary.LittleEndian.AppendUint64(id.appendBigEndian(w.b), p.DeliveredMS)
		w.writeLengths(p.Count)
		return w.more(len(w.b))
	})
	w.writeLengths(g.Consumers)
	g.EachConsumer(func(c *Consumer) bool {
		w.writeString(c.Name)
		w.b = binary.LittleEndian.AppendUint64(w.b, c.SeenMS)
		w.writeLengths(c.Pending)
		c.EachPending(StreamID{}, func(id StreamID) bool {
			w.b = id.appendBigEndian(w.b)
			return w.more(len(w.b))
		})
		return w.more(len(w.b))
	})
	return w.more(len(w.b))
}
