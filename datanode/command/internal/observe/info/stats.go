package info

import (
	"fmt"
	"iter"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
)

// Stats writes the fields of the Stats section that come from the counters. now is the monotonic time.
func (w *Writer) Stats(v stats.View, shards *Counters, now time.Duration) {
	sum := v.Counts()
	w.WriteField("total_connections_received", sum.Of[stats.Connections])
	w.WriteField("total_commands_processed", sum.Of[stats.Commands])
	w.WriteField("total_net_input_bytes", sum.Of[stats.InBytes])
	w.WriteField("total_net_output_bytes", sum.Of[stats.OutBytes])
	rates := v.Rates(now, &sum)
	w.WriteField("instantaneous_ops_per_sec", int64(rates.Commands))
	w.WriteField("instantaneous_input_kbps", strconv.FormatFloat(rates.InBytes/1024, 'f', 2, 64))
	w.WriteField("instantaneous_output_kbps", strconv.FormatFloat(rates.OutBytes/1024, 'f', 2, 64))
	w.WriteField("total_error_replies", sum.ErrorReplies())
	w.WriteField("rejected_connections", sum.Of[stats.RejectedConnections])
	if !shards.Known {
		return
	}
	for i, counter := range keyStats {
		sum.Of[counter] += uint64(shards.elsewhere[i])
	}
	w.WriteField("expired_keys", sum.Of[stats.ExpiredKeys])
	w.WriteField("expired_subkeys", sum.Of[stats.ExpiredFields])
	w.WriteField("expired_stale_perc", "0.00") // Redis estimates this by sampling keys. Atoll's expiry index needs no sampling.
	w.WriteField("evicted_keys", sum.Of[stats.EvictedKeys])
	w.WriteField("evicted_clients", sum.Of[stats.EvictedConnections])
	w.WriteField("keyspace_hits", sum.Of[stats.Hits])
	w.WriteField("keyspace_misses", sum.Of[stats.Misses])
}

// CommandStats writes the Commandstats section. commands yields the index and the full name of each command.
func (w *Writer) CommandStats(v stats.View, commands iter.Seq2[int, string]) {
	for index, name := range commands {
		st := v.Command(index)
		if st == nil {
			continue
		}
		calls, micros, rejected := st.Times.Calls(), st.Micros.Load(), st.Rejected.Load()
		if calls+rejected == 0 {
			continue
		}
		fmt.Fprintf(w, "cmdstat_%s:calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d\r\n",
			name, calls, micros, float64(micros)/float64(max(1, calls)), rejected, st.Failed.Load())
	}
}

// LatencyStats writes the Latencystats section: the 50th, 99th and 99.9th percentile of each command's time, in
// microseconds. commands is as for CommandStats.
func (w *Writer) LatencyStats(v stats.View, commands iter.Seq2[int, string]) {
	for index, name := range commands {
		st := v.Command(index)
		if st == nil || st.Times.Calls() == 0 {
			continue
		}
		fmt.Fprintf(w, "latency_percentiles_usec_%s:p50=%.3f,p99=%.3f,p99.9=%.3f\r\n",
			name, st.Times.Quantile(0.5), st.Times.Quantile(0.99), st.Times.Quantile(0.999))
	}
}

// ErrorStats writes the Errorstats section: the number of error replies for each error code.
func (w *Writer) ErrorStats(v stats.View) {
	sum := v.Counts()
	for i, n := range sum.Errors {
		if n > 0 {
			fmt.Fprintf(w, "errorstat_%s:count=%d\r\n", family.ErrorCode(i), n)
		}
	}
}
