package family

import (
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/value/tdigest"
)

func tdigestInfoCommand(c *Ctx, t *datatype.TDigest) error {
	figures := [...]struct {
		label string
		value int64
	}{
		{"Compression", int64(t.Compression)}, {"Capacity", int64(t.Capacity())}, {"Merged nodes", int64(t.Merged)},
		{"Unmerged nodes", int64(t.Unmerged)}, {"Merged weight", t.MergedWeight}, {"Unmerged weight", t.UnmergedWeight},
		{"Observations", t.Observations()}, {"Total compressions", t.Compressions}, {"Memory usage", t.RedisBytes()},
	}
	c.Out.Map(len(figures))
	for _, f := range figures {
		c.Out.SimpleString(f.label)
		c.Out.Int(f.value)
	}
	return nil
}

func tdigestMinCommand(c *Ctx, t *datatype.TDigest) error { return replyExtreme(c, t, t.Min) }
func tdigestMaxCommand(c *Ctx, t *datatype.TDigest) error { return replyExtreme(c, t, t.Max) }

func replyExtreme(c *Ctx, t *datatype.TDigest, value float64) error {
	if t.Observations() == 0 {
		value = math.NaN()
	}
	c.Out.estimate(value)
	return nil
}

// replyEstimates writes an array, and calls reply for each argument after the key. name is their name in errors.
func replyEstimates[T any](c *Ctx, t *datatype.TDigest, name Error, parse func([]byte) (T, bool), reply func(*tdigest.Estimator, T) error) error {
	e := t.Load().Estimator()
	c.Out.Array(len(c.Args) - 2)
	for _, arg := range c.Args[2:] {
		if v, ok := parse(arg); !ok {
			return errTDigest + "error parsing " + name
		} else if err := reply(e, v); err != nil {
			return err
		}
	}
	return nil
}

func tdigestQuantileCommand(c *Ctx, t *datatype.TDigest) error {
	return replyEstimates(c, t, "quantile", datatype.ParseFloat, func(e *tdigest.Estimator, q float64) error {
		if q < 0 || q > 1 {
			return errTDigest + "quantile should be in [0,1]"
		}
		c.Out.estimate(e.Quantile(q))
		return nil
	})
}

func tdigestCDFCommand(c *Ctx, t *datatype.TDigest) error {
	return replyEstimates(c, t, "cdf", datatype.ParseFloat, func(e *tdigest.Estimator, value float64) error {
		c.Out.estimate(e.CDF(value))
		return nil
	})
}

// tdigestRankCommand replies with -2 for an empty digest, and with -1 for a value before the first rank. It rounds half a rank down.
func tdigestRankCommand(reverse bool) func(*Ctx, *datatype.TDigest) error {
	return func(c *Ctx, t *datatype.TDigest) error {
		return replyEstimates(c, t, "value", datatype.ParseFloat, func(e *tdigest.Estimator, value float64) error {
			below := float64(e.CDF(value) * e.Total)
			rank, outside := math.Ceil(below-0.5), value < e.Min
			if reverse {
				rank, outside = e.Total-math.Round(below), value > e.Max
			}
			switch {
			case e.Total == 0:
				c.Out.Int(-2)
			case outside:
				c.Out.Int(-1)
			default: // The rank may have been rounded up to 2^63.
				c.Out.Int(int64(min(uint64(rank), uint64(t.Observations()))))
			}
			return nil
		})
	}
}

func tdigestByRankCommand(reverse bool) func(*Ctx, *datatype.TDigest) error {
	return func(c *Ctx, t *datatype.TDigest) error {
		return replyEstimates(c, t, "rank", datatype.ParseInt, func(e *tdigest.Estimator, rank int64) error {
			below, first, beyond := rank, e.Min, math.Inf(1)
			if reverse {
				below, first, beyond = t.Observations()-1-rank, e.Max, math.Inf(-1)
			}
			switch {
			case rank < 0:
				return errTDigest + "rank needs to be non negative"
			case e.Total == 0:
				c.Out.estimate(math.NaN())
			case rank == 0:
				c.Out.estimate(first)
			case rank >= t.Observations():
				c.Out.estimate(beyond)
			default:
				c.Out.estimate(e.Quantile(float64(below) / e.Total))
			}
			return nil
		})
	}
}

func tdigestTrimmedMeanCommand(c *Ctx, t *datatype.TDigest) error {
	low, lowOK := datatype.ParseFloat(c.Args[2])
	high, highOK := datatype.ParseFloat(c.Args[3])
	switch {
	case !lowOK:
		return errTDigest + "error parsing low_cut_percentile"
	case !highOK:
		return errTDigest + "error parsing high_cut_percentile"
	case min(low, high) < 0 || max(low, high) > 1:
		return errTDigest + "low_cut_percentile and high_cut_percentile should be in [0,1]"
	case low >= high:
		return errTDigest + "low_cut_percentile should be lower than high_cut_percentile"
	}
	c.Out.estimate(t.Load().Estimator().TrimmedMean(low, high))
	return nil
}

// estimate writes a double with the fewest digits that identify it, as Redis 8 does.
func (r *Reply) estimate(f float64) {
	var b [32]byte
	r.double(appendShortestDouble(b[:0], f))
}
