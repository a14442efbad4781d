package kvrockstest

import (
	"slices"
	"strconv"
)

// series is a time series with the default options. The stand-in records rules, but writes nothing to their destinations.
type series struct {
	labels  []string    // Names and values, which the client gives in the order of the names.
	samples [][2]string // Timestamp and value.
	source  string
	rules   [][]string // The arguments of TS.CREATERULE from the destination on.
}

// seriesCreate is TS.CREATE key [LABELS name value ...].
func seriesCreate(c *client, v *Value, args []string) {
	v.series.labels = args[min(3, len(args)):]
	c.simple("OK")
}

// seriesAdd is TS.ADD key timestamp value, for a timestamp after the last one.
func seriesAdd(c *client, v *Value, args []string) {
	v.series.samples = append(v.series.samples, [2]string(args[2:]))
	c.integer(number(args[2]))
}

// createRule is TS.CREATERULE source destination AGGREGATION function duration alignment.
func (s *Server) createRule(c *client, args []string) {
	update("timeseries", func(_ *client, v *Value, _ []string) { v.series.rules = append(v.series.rules, args[2:]) })(s, c, args)
	update("timeseries", func(_ *client, v *Value, _ []string) { v.series.source = args[1] })(s, c, args[1:])
	c.simple("OK")
}

// onSeries adapts a command that reads the series at args[1].
func onSeries(run func(*series, *client, []string)) func(*Server, *client, []string) {
	return func(_ *Server, c *client, args []string) {
		switch r, exists := c.in.row(args[1]); {
		case !exists && args[0] == "TS.RANGE":
			c.fail("ERR key does not exist")
		case !exists:
			c.fail("ERR the key is not a TSDB key")
		case r.value.kind != "timeseries":
			c.fail(wrongType)
		default:
			run(&r.value.series, c, args)
		}
	}
}

// writeRange is TS.RANGE key from to COUNT n. Kvrocks sends the values as doubles of RESP3, whatever the protocol is.
func (s *series) writeRange(c *client, args []string) {
	page := slices.DeleteFunc(slices.Clone(s.samples), func(x [2]string) bool {
		return number(x[0]) < number(args[2]) || args[3] != "+" && number(x[0]) > number(args[3])
	})
	page = page[:min(len(page), int(number(args[5])))]
	c.array(len(page))
	for _, x := range page {
		value, _ := strconv.ParseFloat(x[1], 64)
		c.array(2)
		c.line(':', x[0])
		c.line(',', strconv.FormatFloat(value, 'g', 17, 64))
	}
}

// writeInfo is TS.INFO. Kvrocks measures a chunk in samples, and counts every chunk as full.
func (s *series) writeInfo(c *client, _ []string) {
	const chunkSize = 1024
	var first, last, chunks int64
	if n := len(s.samples); n > 0 {
		first, last, chunks = number(s.samples[0][0]), number(s.samples[n-1][0]), int64(n-1)/chunkSize+1
	}
	c.array(24)
	numbers := []int64{chunks * chunkSize, 0, first, last, 0, chunks, chunkSize}
	for i, name := range []string{"totalSamples", "memoryUsage", "firstTimestamp", "lastTimestamp", "retentionTime", "chunkCount", "chunkSize"} {
		c.simple(name)
		c.integer(numbers[i])
	}
	for _, word := range []string{"chunkType", "uncompressed", "duplicatePolicy", "block", "labels"} {
		c.simple(word)
	}
	c.array(len(s.labels) / 2)
	for pair := range slices.Chunk(s.labels, 2) {
		c.bulkArray(pair...)
	}
	if c.simple("sourceKey"); s.source == "" {
		c.line('_', "")
	} else {
		c.bulk(s.source)
	}
	c.simple("rules")
	c.array(len(s.rules))
	for _, rule := range s.rules {
		c.array(4)
		c.bulk(rule[0])
		c.line(':', rule[3])
		c.simple(rule[2])
		c.line(':', rule[4])
	}
}
