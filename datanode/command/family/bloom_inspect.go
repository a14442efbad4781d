package family

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// The size in BF.INFO is Redis' figure, which adds these bytes to the bit arrays for a filter and for each sub-filter.
const bloomOverhead, subFilterOverhead = 32, 64

// bloomFigure is a line in the reply of BF.INFO. option is the argument that selects it.
type bloomFigure struct {
	option, label string
	value         int64
	defined       bool
}

func bfInfoCommand(c *Ctx, w *dataCall) {
	if len(c.Args) > 3 {
		c.failArity()
		return
	}
	var b datatype.Bloom
	if !c.openBloom(w, &b) {
		return
	}
	h, capacity := b.Header(), int64(0)
	for i := range h.FilterCount() {
		capacity += int64(h.Filter(i).Capacity)
	}
	figures := []bloomFigure{
		{"CAPACITY", "Capacity", capacity, true},
		{"SIZE", "Size", bloomOverhead + subFilterOverhead*int64(h.FilterCount()) + b.BitArrayBytes(), true},
		{"FILTERS", "Number of filters", int64(h.FilterCount()), true},
		{"ITEMS", "Number of items inserted", int64(h.ItemCount()), true},
		{"EXPANSION", "Expansion rate", int64(h.Expansion()), h.Options()&datatype.BloomNonScaling == 0},
	}
	if len(c.Args) == 3 {
		i := slices.IndexFunc(figures, func(f bloomFigure) bool { return is(c.Args[2], f.option) })
		if i < 0 {
			c.fail("Invalid information value")
			return
		}
		if figures = figures[i : i+1]; c.Out.Proto() < 3 {
			c.Out.Array(1)
			c.Out.intOrNull(figures[0].value, figures[0].defined)
			return
		}
	}
	c.Out.Map(len(figures))
	for _, f := range figures {
		c.Out.SimpleString(f.label)
		c.Out.intOrNull(f.value, f.defined)
	}
}

func bfDebugCommand(c *Ctx, w *dataCall) {
	var b datatype.Bloom
	if !c.openBloom(w, &b) {
		return
	}
	h, width := b.Header(), 32
	if h.Options()&datatype.BloomHash64 != 0 {
		width = 64
	}
	c.Out.Array(1 + h.FilterCount())
	c.Out.BulkString(fmt.Sprintf("size:%d", h.ItemCount()))
	for i := range h.FilterCount() {
		f := h.Filter(i)
		c.Out.BulkString(fmt.Sprintf("bytes:%d bits:%d hashes:%d hashwidth:%d capacity:%d size:%d ratio:%.6g",
			f.Bytes, 8*f.Bytes, f.Hashes, width, f.Capacity, f.Items, f.ErrorRate))
	}
}

// The cursor of BF.SCANDUMP and BF.LOADCHUNK is bloomHeaderCursor for the header. For a chunk of the bit arrays, it is
// that plus the offset of the chunk's end. A chunk lies within one sub-filter, and has at most bloomChunkBytes.
const bloomHeaderCursor, bloomChunkBytes = 1, 16 << 20

func bfScanDumpCommand(c *Ctx, w *dataCall) {
	var b datatype.Bloom
	if !c.openBloom(w, &b) {
		return
	}
	cursor, ok := datatype.ParseInt(c.Args[2])
	if !ok {
		c.fail("Second argument must be numeric")
		return
	}
	c.Out.Array(2)
	if cursor == 0 {
		c.Out.Int(bloomHeaderCursor)
		c.Out.Bulk(b.Header())
		return
	}
	from := cursor - bloomHeaderCursor
	n := min(b.BytesLeftInSubFilter(from), bloomChunkBytes)
	if n == 0 {
		c.Out.Int(0)
		c.Out.Bulk(nil)
		return
	}
	c.Out.Int(cursor + n)
	c.Out.BulkFromParts(n, b.Bits(from, from+n))
}

func bfLoadChunkCommand(c *Ctx, w *dataCall) {
	cursor, ok := datatype.ParseInt(c.Args[2])
	if !ok {
		c.fail("ERR Second argument must be numeric")
		return
	}
	var b datatype.Bloom
	chunk := c.Args[3]
	size := int64(len(chunk))
	from := cursor - bloomHeaderCursor - size
	err := b.Open(&w.Space, c.Args[1])
	switch {
	case err != nil:
	case !b.Exists() && cursor != bloomHeaderCursor:
		err = errNoFilter
	case !b.Exists():
		if err = c.CheckTypeSupported(store.TypeBloom); err == nil {
			err = b.Create(&w.Space, c.Args[1], chunk, 0)
		}
	case cursor <= 0 || cursor < size:
		err = datatype.ErrBloomData
	case b.BytesLeftInSubFilter(from) == 0:
		err = datatype.ErrBloomOffset
	case b.BytesLeftInSubFilter(from) < size:
		err = datatype.ErrBloomChunk
	default:
		b.SetBits(from, chunk)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	b.Save()
	c.Out.OK()
}

func bfLoadChunkUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	if row, ok := tx.Get(tx.DB(db), args[1]); ok {
		return 0, datatype.BloomPadding(&row, len(args[3]))
	}
	if h := datatype.BloomHeader(args[3]); h.Check() == nil {
		bytes = h.MaxStoredBytes(0)
	}
	return 0, bytes
}

func bfLoadChunkPrepaid(tx *store.Tx, db int, args [][]byte) bool {
	row, _ := tx.Get(tx.DB(db), args[1])
	return row.Type == store.TypeBloom && datatype.BloomPadding(&row, len(args[3])) == 0
}
