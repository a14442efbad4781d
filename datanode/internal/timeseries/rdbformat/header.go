package rdbformat

import (
	"cmp"

	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/chunk"
	"github.com/atolldb/atoll/datanode/rdb"
)

// The encoding versions that changed the fields.
const (
	withOptions      = 1
	withChunks       = 2 // Before it, a value lists single samples, and its chunk size counts samples.
	withPolicy       = 3
	withOverflow     = 4
	withAlignment    = 6
	withoutEmptyFlag = 7
	withIgnore       = 8
	withNaN          = 9
)

const (
	optionUncompressed = 1
	optionCompressed   = 2
	// stringBytesMax bounds a key, a label or a chunk. Late samples make Redis' chunks grow somewhat beyond their 1 MiB.
	stringBytesMax = 64 << 20
)

// Header is all of a series but its samples. Reading doesn't validate ChunkBytes, so pass it through ValidChunkBytes before use.
type Header struct {
	Key []byte // Redis needs it in a file, and replaces it in RESTORE.
	timeseries.Options
	timeseries.Links
	Labels []timeseries.Label
	// Count and Last are what a value says of its samples. Reading doesn't rely on them, and Write computes them.
	Count int64
	Last  chunk.Sample
}

// codec reads fields from in, or appends them to out.
type codec struct {
	reading bool
	version int
	in      rdb.Decoder
	charge  func(int)
	out     []byte
}

// fields reads or writes an *int64 or a *bool as a module's integer, a *float64 as a double, and a *[]byte as a string.
func (c *codec) fields(list ...any) {
	for _, field := range list {
		if c.reading {
			c.read(field)
			continue
		}
		switch p := field.(type) {
		case *int64:
			c.out = rdb.AppendModuleUint(c.out, uint64(*p))
		case *bool:
			if c.out = rdb.AppendModuleUint(c.out, 0); *p {
				c.out[len(c.out)-1] = 1
			}
		case *float64:
			c.out = rdb.AppendModuleDouble(c.out, *p)
		case *[]byte:
			c.out = append(rdb.AppendLength(rdb.AppendModuleStringMark(c.out), uint64(len(*p))), *p...)
		}
	}
}

func (c *codec) read(field any) {
	switch p := field.(type) {
	case *int64:
		*p = int64(c.in.ModuleUint())
	case *bool:
		*p = c.in.ModuleUint() != 0
	case *float64:
		*p = c.in.ModuleDouble()
	case *[]byte:
		s := c.in.ModuleString()
		ok := s.HasPlausibleSize(stringBytesMax)
		if ok && (*p == nil || cap(*p) < int(s.Size)) {
			if c.charge != nil {
				c.charge(int(s.Size) - cap(*p))
			}
			*p = make([]byte, 0, s.Size)
		}
		if ok {
			*p, ok = s.AppendTo((*p)[:0])
		}
		c.require(ok)
	}
}

// fieldsIf is like fields, for those that a value may lack.
func (c *codec) fieldsIf(present bool, list ...any) {
	if present {
		c.fields(list...)
	}
}

// require marks the input as malformed unless ok. It doesn't affect writing.
func (c *codec) require(ok bool) {
	if !ok {
		c.in.Fail()
	}
}

// list reads or writes a count and the items. It reads at most one item beyond limit, which the caller then refuses.
func list[T any](c *codec, items *[]T, limit uint64, item func(*T)) {
	n := int64(len(*items))
	if c.fields(&n); c.reading {
		*items = make([]T, min(uint64(n), limit+1))
	}
	for i := range *items {
		item(&(*items)[i])
	}
}

func (c *codec) header(h *Header) {
	options, policy, hasSource := int64(optionCompressed), int64(h.Duplicates), h.Source != nil
	if h.Uncompressed || c.version < withOptions {
		options = optionUncompressed
	}
	c.fields(&h.Key, &h.RetentionMS, &h.ChunkBytes)
	c.fieldsIf(c.version >= withOptions, &options)
	c.fieldsIf(c.version >= withChunks, &h.Last.Time, &h.Last.Value, &h.Count)
	c.fieldsIf(c.version >= withPolicy, &policy)
	c.fieldsIf(c.version >= withChunks, &hasSource)
	c.fieldsIf(hasSource, &h.Source)
	c.fieldsIf(c.version >= withIgnore, &h.IgnoreMS, &h.IgnoreValue)
	c.require(min(h.RetentionMS, h.ChunkBytes, h.IgnoreMS, policy) >= 0 && h.IgnoreValue >= 0 && policy <= int64(timeseries.Sum))
	if c.version < withChunks {
		h.ChunkBytes *= sampleBytes
	}
	h.Uncompressed, h.Duplicates = options&optionUncompressed != 0, timeseries.Policy(policy)

	list(c, &h.Labels, timeseries.LabelsMax, func(l *timeseries.Label) { c.fields(&l.Name, &l.Value) })
	c.in.Err = cmp.Or(c.in.Err, timeseries.CheckLabels(h.Labels))
	list(c, &h.Rules, timeseries.RulesMax, c.rule)
	c.in.Err = cmp.Or(c.in.Err, h.Links.Check())
}
