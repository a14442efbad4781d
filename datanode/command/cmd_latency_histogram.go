package command

import (
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	// LATENCY HISTOGRAM uses the same buckets as Redis. Bucket i counts the durations below histogramUnit << i that fit
	// no earlier bucket. The last bucket also counts all longer durations.
	histogramBuckets = 21
	histogramUnit    = 1032 * time.Nanosecond
)

// histogram counts a command's calls by their duration.
type histogram [histogramBuckets]atomic.Uint64

// bucketOf returns the index of the bucket that counts a duration.
func bucketOf(took time.Duration) int {
	return min(bits.Len64(uint64(max(0, took)/histogramUnit)), histogramBuckets-1)
}

// bucketMicros returns the label of bucket i, which is its upper bound in microseconds. Redis' histograms end at 2^30
// ns.
func bucketMicros(i int) int64 { return (min(int64(histogramUnit)<<i, 1<<30) - 1) / 1000 }

// calls returns the total number of calls.
func (h *histogram) calls() (n uint64) {
	for i := range h {
		n += h[i].Load()
	}
	return n
}

// within returns a quantile of the durations in microseconds, rounded up to a bucket's upper bound. share is between 0
// and 1.
func (h *histogram) within(share float64) float64 {
	want, sum := share*float64(h.calls()), uint64(0)
	for i := range h {
		if sum += h[i].Load(); float64(sum) >= want {
			return float64(min(int64(histogramUnit)<<i, 1<<30)-1) / 1000
		}
	}
	return float64(1<<30) / 1000 // The counters were reset during the loop.
}

// latencyHistogram implements LATENCY HISTOGRAM for the named commands and their subcommands, or for all commands if
// none is named.
func latencyHistogram(c *Ctx) {
	list := c.ex.table.list
	if len(c.Args) > 2 {
		list = nil
		for i := range c.Args[2:] {
			cmd := c.ex.table.lookup(c.Arg(2 + i))
			if cmd == nil {
				continue
			}
			list = append(list, cmd)
			for k := range cmd.Subs {
				list = append(list, cmd.subs[cmd.Subs[k].Name])
			}
		}
	}
	type shown struct {
		cmd   *command
		times *histogram
	}
	var found []shown
	for _, cmd := range list {
		if st := c.statsOf(cmd); st != nil && st.times.calls() > 0 {
			found = append(found, shown{cmd, &st.times})
		}
	}
	c.Out.Map(len(found))
	for _, f := range found {
		c.Out.BulkString(f.cmd.full)
		writeHistogram(c.Out, f.times)
	}
}

// writeHistogram writes the cumulative number of calls for each bucket that isn't empty.
func writeHistogram(out *Reply, h *histogram) {
	var sums [histogramBuckets]int64
	total, shown := int64(0), 0
	for i := range h {
		if n := int64(h[i].Load()); n > 0 {
			total += n
			sums[i] = total
			shown++
		}
	}
	out.Map(2)
	intField(out, "calls", total)
	out.BulkString("histogram_usec")
	out.Map(shown)
	for i, sum := range sums {
		if sum > 0 {
			out.Int(bucketMicros(i))
			out.Int(sum)
		}
	}
}
