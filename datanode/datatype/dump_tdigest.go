package datatype

import (
	"fmt"
	"math"
	"math/bits"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/value/tdigest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// RedisBloom compresses a t-digest before it writes these fields:
//
//	doubles:  compression | min | max
//	integers: capacity | merged centroids | unmerged centroids | compressions
//	doubles:  merged weight | unmerged weight | the merged centroids' means | their weights

// AppendTDigest compresses d, and appends it as the body of an rdb.TypeModule value.
func AppendTDigest(dst []byte, d *tdigest.Digest) []byte {
	d.Compress()
	dst = rdb.AppendModuleID(dst, keytype.TDigest.Name(), 0)
	for _, f := range []float64{float64(d.Compression), d.Min, d.Max} {
		dst = rdb.AppendModuleDouble(dst, f)
	}
	for _, n := range []uint64{uint64(d.Capacity()), uint64(d.Merged), 0, uint64(d.Compressions)} {
		dst = rdb.AppendModuleUint(dst, n)
	}
	dst = appendTDigestWeight(appendTDigestWeight(dst, d.MergedWeight), 0)
	for _, c := range d.Centroids {
		dst = rdb.AppendModuleDouble(dst, c.Mean)
	}
	for _, c := range d.Centroids {
		dst = appendTDigestWeight(dst, c.Weight)
	}
	return rdb.AppendModuleEnd(dst)
}

// appendTDigestWeight rounds a weight down to a double, so that the sum of the weights can't overflow when they are loaded.
func appendTDigestWeight(dst []byte, weight int64) []byte {
	excess := max(0, bits.Len64(uint64(weight))-53)
	return rdb.AppendModuleDouble(dst, float64(weight>>excess<<excess))
}

func (w *dumpWriter) writeTDigest(s Space, key []byte) {
	var t TDigest
	check(t.Open(&s, key))
	w.b = AppendTDigest(append(w.b, rdb.TypeModule), t.Load())
}

// readTDigest decodes and validates the dump of a t-digest. The errors are ErrDump and errTDigestCompression.
func (d *Dump) readTDigest() (*tdigest.Digest, error) {
	r, t := d.newReader(), new(tdigest.Digest)
	whole := func() int64 {
		f := r.ModuleDouble()
		if !(f >= 0 && f < 1<<63 && f == math.Trunc(f)) {
			r.Fail()
		}
		return int64(f)
	}
	r.ModuleID()
	if t.Compression = int(whole()); r.Err == nil && t.Compression > tdigest.CompressionMax {
		return nil, errTDigestCompression
	}
	t.Min, t.Max = r.ModuleDouble(), r.ModuleDouble()
	capacity, merged, unmerged := r.ModuleUint(), r.ModuleUint(), r.ModuleUint()
	t.Compressions = int64(r.ModuleUint())
	total := whole() + whole()
	if r.Err != nil || capacity != uint64(t.Capacity()) || merged > min(capacity, uint64(len(d.body))) || unmerged > 1 || total < 0 {
		return nil, ErrDump
	}
	d.memory.grow(int(merged) * tdigestCentroidMemory)
	t.Centroids = make([]tdigest.Centroid, merged)
	for i := range t.Centroids {
		t.Centroids[i].Mean = r.ModuleDouble()
	}
	for i := range t.Centroids {
		t.Centroids[i].Weight = whole()
		t.MergedWeight += t.Centroids[i].Weight
	}
	t.Centroids = slices.DeleteFunc(t.Centroids, func(c tdigest.Centroid) bool { return c.Weight == 0 })
	t.Merged = len(t.Centroids)
	missing := total - t.MergedWeight // Weights above 2^53 are rounded.
	if r.ModuleEnd(); r.Err != nil || !t.Valid() || (total == 0) != (t.Min > t.Max) || missing != 1 && max(missing, -missing) > total>>40 {
		return nil, ErrDump
	}
	if missing == 1 {
		lost := tdigest.Centroid{Weight: 1}
		lost.Mean, d.estimated = lostObservation(t)
		t.Add(lost)
	}
	return t, nil
}

// lostObservation returns the value that Redis loses when it saves a digest with only one observation. The total
// weight and the extremes still include it, and after a reload a centroid without weight stands in its place.
func lostObservation(t *tdigest.Digest) (value float64, estimated bool) {
	switch {
	case t.Merged == 0 || t.Centroids[0].Mean > t.Min:
		return t.Min, false
	case t.Centroids[t.Merged-1].Mean < t.Max:
		return t.Max, false
	}
	return t.Centroids[t.Merged/2].Mean, t.Min < t.Max
}

// HasLostObservation reports whether the body of an rdb.TypeModule value is a t-digest with an observation that Redis has lost,
// and that Restore can only estimate.
func HasLostObservation(body []byte) bool {
	d, err := OpenValue(rdb.TypeModule, body, rdb.Redis)
	if err == nil && d.kind == keytype.TDigest {
		_, err = d.readTDigest()
	}
	return err == nil && d.estimated
}

func (d *Dump) tdigestStoredBytes() int64 {
	if t, err := d.readTDigest(); err == nil {
		return TDigestBytesMax(t.Len())
	}
	return 0
}

// prepareTDigestRestore validates the dump of a t-digest, and returns a function that writes it to key.
func (s Space) prepareTDigestRestore(key []byte, d *Dump, expireMS int64) (write func(), err error) {
	t, err := d.readTDigest()
	if err == nil {
		err = s.CheckTDigestCompression(int64(t.Compression))
	}
	return func() { s.SetTDigest(key, t, expireMS) }, err
}

func (p *preview) addTDigest(d *Dump) error {
	t, err := d.readTDigest()
	if err == nil {
		p.text = fmt.Appendf(nil, "{observations: %d, compression: %d}", t.Observations(), t.Compression)
	}
	return err
}
