package latency

import (
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

// WriteHistory writes the reply to LATENCY HISTORY.
func (m *Monitor) WriteHistory(out *family.Reply, scope uint64, name []byte) {
	e, _ := m.get(scope, name)
	out.Array(len(e.samples))
	for _, s := range e.samples {
		out.Array(2)
		out.Int(s.at)
		out.Int(s.ms)
	}
}

// WriteLatest writes the reply to LATENCY LATEST.
func (m *Monitor) WriteLatest(out *family.Reply, scope uint64) {
	list := m.list(scope)
	out.Array(len(list))
	for _, e := range list {
		last := e.samples[len(e.samples)-1]
		out.Array(4)
		out.BulkString(e.name)
		out.Int(last.at)
		out.Int(last.ms)
		out.Int(e.max)
	}
}

// graphRows is the height of the output of LATENCY GRAPH, in lines.
const graphRows = 4

// Graph returns the text of LATENCY GRAPH, or false if the event has no samples. It draws the samples as columns, with
// the newest on the right. Unlike Redis, it doesn't label them with their age.
func (m *Monitor) Graph(scope uint64, name []byte) (text string, ok bool) {
	e, ok := m.get(scope, name)
	if !ok {
		return "", false
	}
	low, high := e.samples[0].ms, e.samples[0].ms
	for _, s := range e.samples {
		low, high = min(low, s.ms), max(high, s.ms)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s - high %d ms, low %d ms (all time high %d ms)\n%s\n", name, high, low, e.max, strings.Repeat("-", 80))
	shown := e.samples[max(0, len(e.samples)-80):]
	const marks = "_o#"
	for row := graphRows - 1; row >= 0; row-- {
		for _, s := range shown {
			steps := int64(graphRows*len(marks) - 1)
			level := int(steps)
			if high > low {
				level = int((s.ms - low) * steps / (high - low))
			}
			switch {
			case level/len(marks) == row:
				b.WriteByte(marks[level%len(marks)])
			case level/len(marks) > row:
				b.WriteByte('|')
			default:
				b.WriteByte(' ')
			}
		}
		b.WriteByte('\n')
	}
	return b.String(), true
}

// Doctor returns the text of LATENCY DOCTOR. thresholdMS is the setting latency-monitor-threshold.
func (m *Monitor) Doctor(scope uint64, thresholdMS int64) string {
	if thresholdMS == 0 {
		return "Latency monitoring is disabled on this node. An admin may use \"CONFIG SET latency-monitor-threshold " +
			"<milliseconds>.\" in order to enable it.\n"
	}
	list := m.list(scope)
	if len(list) == 0 {
		return fmt.Sprintf("No latency spike of %d ms or more was observed. SLOWLOG GET shows slow commands.\n", thresholdMS)
	}
	var b strings.Builder
	for _, e := range list {
		sum, low := int64(0), e.samples[0].ms
		for _, s := range e.samples {
			sum, low = sum+s.ms, min(low, s.ms)
		}
		fmt.Fprintf(&b, "%s: %d latency spikes (average %d ms, least %d ms). Worst all time event %d ms.\n",
			e.name, len(e.samples), sum/int64(len(e.samples)), low, e.max)
	}
	b.WriteString("SLOWLOG GET shows which commands are slow.\n")
	return b.String()
}
