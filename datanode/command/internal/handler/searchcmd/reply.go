package searchcmd

import (
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
)

// mapWriter writes a map whose length isn't known in advance.
type mapWriter struct {
	out     *family.Reply
	start   int
	entries int
}

func beginMap(out *family.Reply) *mapWriter { return &mapWriter{out: out, start: out.Len()} }

// end inserts the map's header before its entries.
func (m *mapWriter) end() { insertHeader(m.out, m.start, m.out.Map, m.entries) }

// key begins an entry. The caller writes its value to the result.
func (m *mapWriter) key(name string) *family.Reply {
	m.entries++
	m.out.BulkString(name)
	return m.out
}

func (m *mapWriter) text(name, value string) { m.key(name).BulkString(value) }

func (m *mapWriter) textIfSet(name, value string) {
	if value != "" {
		m.text(name, value)
	}
}

func (m *mapWriter) int(name string, value int) { m.key(name).Int(int64(value)) }

func (m *mapWriter) intIfSet(name string, value int) {
	if value != 0 {
		m.int(name, value)
	}
}

func (m *mapWriter) double(name string, value float64) { writeDouble(m.key(name), value) }

func (m *mapWriter) list(name string, values []string) {
	m.key(name).Array(len(values))
	writeStrings(m.out, values)
}

// insertHeader calls header(n), and moves what it writes to the offset start.
func insertHeader(out *family.Reply, start int, header func(int), n int) {
	end := out.Len()
	header(n)
	out.MoveTailBefore(start, end)
}

func writeStrings(out *family.Reply, values []string) {
	for _, v := range values {
		out.BulkString(v)
	}
}

// writeDouble is like Reply.Double, but writes the fewest digits, as Redis 8 does. Clients compare a weight with the text they sent.
func writeDouble(out *family.Reply, x float64) {
	var buffer [32]byte
	switch {
	case x == math.Trunc(x) || math.IsNaN(x):
		out.Double(x)
	case out.Proto() < 3:
		out.Bulk(strconv.AppendFloat(buffer[:0], x, 'g', -1, 64))
	default:
		out.Raw(append(strconv.AppendFloat(append(buffer[:0], ','), x, 'g', -1, 64), '\r', '\n'))
	}
}

// beginResults writes the RESP3 reply to a query up to the header of its array of results. endResults writes what follows the array.
func beginResults(out *family.Reply) {
	out.Map(5)
	out.SimpleString("attributes")
	out.Array(0)
	out.SimpleString("format")
	out.SimpleString("STRING")
	out.SimpleString("results")
}

func endResults(out *family.Reply, total int) {
	out.SimpleString("total_results")
	out.Int(int64(total))
	out.SimpleString("warning")
	out.Array(0)
}
