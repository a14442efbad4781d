package family

import (
	"cmp"
	"fmt"
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/value/tdigest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

func tdigestSpecs() []Spec {
	reads, writes := At("1 RO access"), At("1 RW update")
	return []Spec{
		{Name: "tdigest.add", Arity: -3, Flags: flagsGrow, Keys: writes, Since: "8.0.0", Summary: "Adds observations to a t-digest.", Run: onData(tdigestAddCommand)},
		{Name: "tdigest.byrank", Arity: -3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Estimates the value at each rank of a t-digest, counted from the smallest.", Run: onTDigest(tdigestByRankCommand(false))},
		{Name: "tdigest.byrevrank", Arity: -3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Estimates the value at each rank of a t-digest, counted from the largest.", Run: onTDigest(tdigestByRankCommand(true))},
		{Name: "tdigest.cdf", Arity: -3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Estimates the fraction of a t-digest's observations below each value.", Run: onTDigest(tdigestCDFCommand)},
		{Name: "tdigest.create", Arity: -2, Flags: flagsGrowFast, Keys: writes, Since: "8.0.0", Summary: "Creates an empty t-digest.", Run: onData(tdigestCreateCommand), Unsent: tdigestCreateUnsent},
		{Name: "tdigest.info", Arity: 2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the compression, the number of observations and other figures of a t-digest.", Run: onTDigest(tdigestInfoCommand)},
		{Name: "tdigest.max", Arity: 2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the largest observation of a t-digest.", Run: onTDigest(tdigestMaxCommand)},
		{Name: "tdigest.merge", Arity: -4, Flags: flagsGrow, Keys: At("1 RW access update; 2# RO access"), Since: "8.0.0", Summary: "Merges t-digests into one.", Run: onData(tdigestMergeCommand), Unsent: tdigestMergeUnsent, CountsKeys: true},
		{Name: "tdigest.min", Arity: 2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the smallest observation of a t-digest.", Run: onTDigest(tdigestMinCommand)},
		{Name: "tdigest.quantile", Arity: -3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Estimates quantiles of a t-digest.", Run: onTDigest(tdigestQuantileCommand)},
		{Name: "tdigest.rank", Arity: -3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Estimates the number of a t-digest's observations below each value.", Run: onTDigest(tdigestRankCommand(false))},
		{Name: "tdigest.reset", Arity: 2, Flags: flagsWriteFast, Keys: writes, Since: "8.0.0", Summary: "Removes all observations from a t-digest.", Run: onTDigest(tdigestResetCommand)},
		{Name: "tdigest.revrank", Arity: -3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Estimates the number of a t-digest's observations above each value.", Run: onTDigest(tdigestRankCommand(true))},
		{Name: "tdigest.trimmed_mean", Arity: 4, Flags: flagsRead, Keys: reads, Since: "8.0.0", Summary: "Estimates the mean of a t-digest's observations between two quantiles.", Run: onTDigest(tdigestTrimmedMeanCommand)},
	}
}

const (
	tdigestCompressionDefault = 100
	// tdigestMergeCentroidsMax bounds the work of one TDIGEST.MERGE, both for reading its sources and for sorting its result.
	tdigestMergeCentroidsMax = 1 << 23
	tdigestSourcesPerYield   = 16

	errTDigest         = Error("ERR T-Digest: ")
	errTDigestKeyword  = errTDigest + "wrong keyword"
	errTDigestOverflow = errTDigest + "overflow detected"
)

// openTDigest opens a digest that must exist.
func openTDigest(s *datatype.Space, key []byte, t *datatype.TDigest) error {
	if err := t.Open(s, key); err != nil || t.Exists() {
		return err
	}
	return errTDigest + "key does not exist"
}

// onTDigest returns the function of a command on an existing digest. An error of run replaces what it has replied.
func onTDigest(run func(*Ctx, *datatype.TDigest) error) func(*Ctx) {
	return onData(func(c *Ctx, w *dataCall) {
		var t datatype.TDigest
		start, err := c.Out.Len(), openTDigest(&w.Space, c.Args[1], &t)
		if err == nil {
			err = run(c, &t)
		}
		if err != nil {
			c.Out.Truncate(start)
			c.Fail(err)
		}
	})
}

// parseTDigestPositive parses a positive integer. name is the argument's name in errors.
func parseTDigestPositive(arg []byte, name Error) (int64, error) {
	n, ok := datatype.ParseInt(arg)
	switch {
	case !ok:
		return 0, errTDigest + "error parsing " + name
	case n <= 0:
		return 0, errTDigest + name + " needs to be a positive integer"
	}
	return n, nil
}

func tdigestCreateCommand(c *Ctx, w *dataCall) {
	if len(c.Args) != 2 && len(c.Args) != 4 {
		c.failArity()
		return
	}
	var t datatype.TDigest
	compression, err := int64(tdigestCompressionDefault), t.Open(&w.Space, c.Args[1])
	switch {
	case t.Exists():
		err = errTDigest + "key already exists"
	case err != nil || len(c.Args) == 2:
	case is(c.Args[2], "COMPRESSION") || is(c.Args[3], "COMPRESSION"):
		compression, err = parseTDigestPositive(c.Args[3], "compression parameter")
	default:
		err = errTDigestKeyword
	}
	if err = cmp.Or(err, w.CheckTDigestCompression(compression)); err == nil {
		err = c.CheckTypeSupported(keytype.TDigest)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	w.SetTDigest(c.Args[1], &tdigest.Digest{Header: tdigest.NewHeader(int(compression))}, 0)
	c.Out.OK()
}

func tdigestCreateUnsent(*store.Tx, int, [][]byte) (keys, bytes int64) { return 0, tdigest.HeaderBytes }

func tdigestResetCommand(c *Ctx, t *datatype.TDigest) error {
	t.Set(&tdigest.Digest{Header: tdigest.NewHeader(t.Compression)})
	c.Out.OK()
	return nil
}

// tdigestAddCommand doesn't use onTDigest, whose indirect call moves the digest to the heap.
func tdigestAddCommand(c *Ctx, w *dataCall) {
	var t datatype.TDigest
	values, err := make([]float64, 0, 16), openTDigest(&w.Space, c.Args[1], &t)
	if len(c.Args)-2 > cap(values) {
		values = allocate[float64](c, len(c.Args)-2)[:0]
	}
	for i := 2; i < len(c.Args) && err == nil; i++ {
		switch v, ok := datatype.ParseFloat(c.Args[i]); {
		case !ok:
			err = errTDigest + "error parsing val parameter"
		case math.IsInf(v, 0):
			err = errTDigest + "val parameter needs to be a finite number"
		case t.Observations() == math.MaxInt64-int64(len(values)):
			err = errTDigestOverflow
		default:
			values = append(values, v)
		}
	}
	if err != nil {
		c.Fail(err)
		return
	}
	t.Add(values)
	c.Out.OK()
}

// tdigestMerge is a validated call of TDIGEST.MERGE.
type tdigestMerge struct {
	sources     [][]byte
	target      datatype.TDigest
	keepsTarget bool // The target's observations are part of the result.
	result      tdigest.Digest
	centroids   int // An upper bound for the result.
}

// plan checks the arguments and the keys, of which it reads only the headers.
func (m *tdigestMerge) plan(s *datatype.Space, args [][]byte) error {
	const errArity = Error("ERR wrong number of arguments for 'tdigest.merge' command")
	n, err := parseTDigestPositive(args[2], "numkeys") // No key is locked unless numkeys is valid.
	if n > int64(len(args)-3) {
		return errArity
	}
	if err == nil {
		err = m.target.Open(s, args[1])
	}
	options, compression := queryWords{args: args[3+n:]}, int64(0)
	override := options.find("override") >= 0
	m.sources, m.keepsTarget = args[3:3+n], m.target.Exists() && !override
	switch at := options.find("compression"); {
	case err != nil:
	case at >= 0 && at+1 == len(options.args):
		err = errArity
	case at >= 0:
		compression, err = parseTDigestPositive(options.at(at+1), "compression parameter")
	case len(options.args) > 0 && !override:
		err = errTDigestKeyword
	}
	var kept tdigest.Header
	if m.keepsTarget {
		kept = m.target.Header
	}
	centroids, weight, highest := kept.Len(), kept.Observations(), 0
	for i := 0; i < len(m.sources) && err == nil; i++ {
		var t datatype.TDigest
		err = openTDigest(s, m.sources[i], &t)
		if centroids, weight, highest = centroids+t.Len(), weight+t.Observations(), max(highest, t.Compression); weight < 0 {
			err = errTDigestOverflow
		} else if centroids > tdigestMergeCentroidsMax {
			err = fmt.Errorf("%w: the sources of a merge may have at most %d nodes in all; merge them in several calls", store.ErrTooLarge, tdigestMergeCentroidsMax)
		}
	}
	compression = cmp.Or(compression, int64(kept.Compression), int64(highest))
	m.result.Header = tdigest.NewHeader(int(compression))
	m.centroids = min(centroids, m.result.Capacity())
	if err = cmp.Or(err, s.CheckTDigestCompression(compression)); err != nil {
		return err
	}
	// As in Redis, the result is sorted and compressed before each source. Its compression roughly bounds the centroids that remain.
	if most := tdigestMergeCentroidsMax / max(1, min(centroids, int(compression))); len(m.sources) > most {
		return fmt.Errorf("%w: a merge with this compression may have at most %d sources; merge them in several calls", store.ErrTooLarge, most)
	}
	return nil
}

// tdigestMergeCommand replaces the target, which therefore loses its expiry, as in Redis.
func tdigestMergeCommand(c *Ctx, w *dataCall) {
	var m tdigestMerge
	counted := w.spaceWithHitStats(c)
	if err := m.plan(&counted, c.Args); err != nil {
		c.Fail(err)
		return
	}
	c.Tx.ChargeWorking(2 * int(datatype.TDigestBytesMax(m.centroids))) // The buffer in which the result is encoded.
	if m.result.Centroids = allocate[tdigest.Centroid](c, m.centroids)[:0]; m.keepsTarget {
		m.result.Merge(m.target.Load())
	}
	for i, key := range m.sources {
		if (i+1)%tdigestSourcesPerYield == 0 {
			store.Yield(c.Tx)
		}
		var t datatype.TDigest
		_ = t.Open(&w.Space, key) // The plan has checked the type.
		m.result.Merge(t.Load())
	}
	w.SetTDigest(c.Args[1], &m.result, 0)
	c.Out.OK()
}

func tdigestMergeUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	var m tdigestMerge
	if m.plan(&datatype.Space{Tx: tx, DB: tx.DB(db)}, args) != nil {
		return 0, 0
	}
	return bit(!m.target.Exists()), datatype.TDigestBytesMax(m.centroids)
}
