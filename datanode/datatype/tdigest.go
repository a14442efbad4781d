package datatype

import (
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/datanode/internal/value/tdigest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// The encoded centroids of a t-digest form a byte array, which only grows at its end until the next compression. Its
// full pieces have a row each. The rest, called the tail, follows the header in the key row. So most adds read and write
// only the key row.
//
// In Redis a query compresses the digest. Here it compresses a copy, so that it remains a read.

const (
	tdigestPiece = 9 // The Row.Piece of a t-digest.
	// tdigestCentroidMemory bounds the bytes that a command allocates for each centroid that it loads.
	tdigestCentroidMemory = 80
	// tdigestYieldCentroids is the number of centroids that take about a millisecond to sort.
	tdigestYieldCentroids = 8192
)

var errTDigestCompression = fmt.Errorf("%w: the compression of a t-digest may be at most %d", store.ErrTooLarge, tdigest.CompressionMax)

func tdigestOperations() operations {
	return operations{
		check: checkTDigest, encoding: moduleEncoding, items: tdigestItems, browse: Space.browseTDigest,
		copy: Space.copyRows, copyPadding: noPadding,
		dump: (*dumpWriter).writeTDigest, export: (*dumpWriter).writeTDigest,
		restore: restoreModule(Space.prepareTDigestRestore), size: (*Dump).tdigestStoredBytes, preview: (*preview).addTDigest,
		// No command adds centroids, and tdigest.CompressionMax keeps a dump small enough to be sent whole.
		needsSplit: func(*Dump) bool { return false }, split: func(s *splitter) error { return s.head(rdb.TypeModule, s.dump.body) },
	}
}

// TDigest is a stored t-digest, opened for one command. It may be changed once, by Add or Set.
type TDigest struct {
	tdigest.Header
	rows collection
}

// Open loads the header of the digest at key into t, which must be zero. A missing key is no error: see Exists. The
// error is ErrWrongType.
func (t *TDigest) Open(s *Space, key []byte) error {
	err := t.rows.open(s, key, keytype.TDigest)
	if t.rows.row.Data != nil {
		var ok bool
		if t.Header, ok = tdigest.DecodeHeader(t.rows.row.Data); !ok {
			check(errCorrupt)
		}
	}
	return err
}

// Exists reports whether the key holds a digest.
func (t *TDigest) Exists() bool { return t.Compression != 0 }

// CheckTDigestCompression returns store.ErrTooLarge or ErrTooLongHere if a new digest may not have that compression.
func (s *Space) CheckTDigestCompression(compression int64) error {
	if compression > tdigest.CompressionMax {
		return errTDigestCompression
	}
	h := tdigest.NewHeader(int(compression))
	return s.checkStringGrowth(&store.Row{}, h.RedisBytes())
}

// Load returns a copy of the whole digest.
func (t *TDigest) Load() *tdigest.Digest {
	c := &t.rows
	c.Tx.ChargeBuffer(t.Len() * tdigestCentroidMemory)
	if t.Len() > tdigestYieldCentroids {
		store.Yield(c.Tx)
	}
	encoded := c.Buf.part[:0]
	for part := range c.StringParts(c.key, &c.row, 0, int64(c.row.Length)) {
		encoded = append(encoded, part...)
	}
	c.Buf.part = append(encoded, c.row.Data[tdigest.HeaderBytes:]...)
	d, ok := tdigest.Decode(t.Header, c.Buf.part)
	if !ok {
		check(errCorrupt)
	}
	return d
}

// Add stores observations, which must be finite. Their total number must not overflow.
func (t *TDigest) Add(values []float64) {
	c := &t.rows
	c.Tx.ChargeWorking(min(len(values), t.Capacity()) * tdigestCentroidMemory)
	if len(values) > t.Room() {
		d := t.Load()
		for _, v := range values {
			d.Add(tdigest.Centroid{Mean: v, Weight: 1})
		}
		t.Set(d)
		return
	}
	c.Buf.part = append(c.Buf.part[:0], c.row.Data[tdigest.HeaderBytes:]...)
	for _, v := range values {
		observation := tdigest.Centroid{Mean: v, Weight: 1}
		t.Count(observation)
		c.Buf.part = observation.Append(c.Buf.part)
	}
	t.write(c.row.Count, c.Buf.part)
}

// Set stores d in place of the digest. The key keeps its expiry.
func (t *TDigest) Set(d *tdigest.Digest) {
	c := &t.rows
	if c.shouldRewrite(c.row.Count, c.row.Count*uint64(len(c.key))) {
		c.startMultiRow()
	}
	t.Header, c.Buf.part = d.Header, c.Buf.part[:0]
	for _, centroid := range d.Centroids {
		c.Buf.part = centroid.Append(c.Buf.part)
	}
	t.write(0, c.Buf.part)
}

// SetTDigest replaces the value at key with d. expireMS is the expiry in Unix milliseconds, or 0.
func (s Space) SetTDigest(key []byte, d *tdigest.Digest, expireMS int64) {
	s.DeleteKey(key)
	t := TDigest{rows: s.newCollection(key, keytype.TDigest)}
	t.rows.row.ExpireMS = expireMS
	t.Set(d)
}

// write replaces the byte array from the start of a piece to its end, and writes the key row.
func (t *TDigest) write(piece uint64, encoded []byte) {
	const size = 1 << tdigestPiece
	c := &t.rows
	for ; len(encoded) >= size; piece, encoded = piece+1, encoded[size:] {
		if !c.row.Spread {
			c.startMultiRow()
		}
		c.Tx.PutSubRow(c.DB, c.key, c.row.Version, store.SubMember, c.pieceName(int64(piece)), encoded[:size])
	}
	for unused := piece; unused < c.row.Count; unused++ {
		c.Tx.DeleteSubRow(c.DB, c.key, c.row.Version, store.SubMember, c.pieceName(int64(unused)))
	}
	c.Buf.edit = append(t.Append(c.Buf.edit[:0]), encoded...)
	c.row.Data, c.row.Piece, c.row.Count, c.row.Length, c.row.Bytes = c.Buf.edit, tdigestPiece, piece, piece*size, piece*(indexSize+size)
	c.put(c.key, c.row)
}

// TDigestBytesMax bounds the stored size of a digest with that many centroids. The extra byte covers the pieces' names.
func TDigestBytesMax(centroids int) int64 {
	return tdigest.HeaderBytes + int64(centroids)*(tdigest.CentroidBytesMax+1)
}

func checkTDigest(row store.Row) error {
	h, ok := tdigest.DecodeHeader(row.Data)
	if ok && row.Length == 0 {
		_, ok = tdigest.Decode(h, row.Data[tdigest.HeaderBytes:])
	}
	if !ok || row.Length != row.Count<<tdigestPiece {
		return errCorrupt
	}
	return nil
}

func tdigestItems(row store.Row) int64 {
	h, _ := tdigest.DecodeHeader(row.Data) // Open reports a damaged header.
	return h.Observations()
}

// browseTDigest lists a digest's properties and some quantiles. They fit on one page.
func (s Space) browseTDigest(key, _ []byte, visit func(Item) bool) bool {
	var t TDigest
	check(t.Open(&s, key))
	show := func(name string, value []byte) bool { return visit(pairItem([]byte(name), value, nil)) }
	more := show("compression", strconv.AppendInt(nil, int64(t.Compression), 10)) && show("observations", strconv.AppendInt(nil, t.Observations(), 10))
	e := t.Load().Estimator()
	for _, p := range []struct {
		name     string
		quantile float64
	}{{"min", 0}, {"p1", 0.01}, {"p25", 0.25}, {"p50", 0.5}, {"p75", 0.75}, {"p90", 0.9}, {"p99", 0.99}, {"p99.9", 0.999}, {"max", 1}} {
		more = more && e.Total > 0 && show(p.name, shortestScore(e.Quantile(p.quantile)))
	}
	return true
}
