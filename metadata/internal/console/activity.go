package console

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// The size of a chart's SVG coordinate system. The stylesheet stretches it to the space that there is.
const chartWidth, chartHeight = 600, 100

// chart is one measure of past usage, ready for an SVG element.
type chart struct {
	Title      string
	Known      bool   // The period has at least one value.
	Latest     string // The present value. It is empty if there is none.
	Highest    string
	Top        string // The value at the upper edge.
	Line, Area string // SVG path data.
	Values     string // The value of each step of the period, separated by "|", which the script shows under the pointer.
	Alarming   bool
}

// measure describes one chart.
type measure struct {
	title   string
	value   func(adminapi.HistoryPoint) (_ float64, known bool)
	format  func(float64) string
	top     func(highest float64) float64
	alarms  bool // Any value above zero means trouble.
	ofCache bool // Only a namespace with an eviction policy has the chart.
}

func byteCount(v float64) string { return size(uint64(math.Ceil(v))) }

func powerOfTwo(highest float64) float64 { return math.Exp2(math.Ceil(math.Log2(max(highest, 1)))) }

// nodeMeasures returns the charts of a data node.
func nodeMeasures() []measure {
	type point = adminapi.HistoryPoint
	return append(measures(),
		measure{title: "Processor time", format: executionRate, top: roundUp, value: func(p point) (float64, bool) { return p.ProcessorMsPerSecond, true }},
		measure{title: "Memory", format: byteCount, top: powerOfTwo, value: func(p point) (float64, bool) { return float64(p.MemoryBytes), p.MemoryBytes > 0 }},
		measure{title: "Disk space", format: byteCount, top: powerOfTwo, value: func(p point) (float64, bool) { return float64(p.DiskBytes), p.DiskBytes > 0 }},
	)
}

// clusterMeasures returns the charts of the cluster.
func clusterMeasures() []measure {
	down := func(p adminapi.HistoryPoint) (float64, bool) { return float64(p.NodesDown), true }
	return slices.Insert(nodeMeasures(), 1, measure{title: "Most data nodes down at once", format: fraction, top: roundUp, alarms: true, value: down})
}

// measures returns the charts of a namespace.
func measures() []measure {
	type point = adminapi.HistoryPoint
	byteRate := func(v float64) string { return byteCount(v) + "/s" }
	return []measure{
		{title: "Commands per second", format: fraction, top: roundUp, value: func(p point) (float64, bool) { return p.CommandsPerSecond, true }},
		{title: "Mean latency", format: latency, top: roundUp, value: func(p point) (float64, bool) { return p.LatencyUs, p.LatencyUs > 0 }},
		{title: "p99 latency", format: latency, top: roundUp, value: func(p point) (float64, bool) { return p.LatencyP99Us, p.LatencyP99Us > 0 }},
		{title: "Execution time", format: executionRate, top: roundUp, value: func(p point) (float64, bool) { return p.ExecutionMsPerSecond, true }},
		{title: "Disk reads", format: byteRate, top: powerOfTwo, value: func(p point) (float64, bool) { return p.DiskReadBytesPerSecond, true }},
		{title: "Logged", format: byteRate, top: powerOfTwo, value: func(p point) (float64, bool) { return p.LoggedBytesPerSecond, true }},
		{title: "Size", format: byteCount, top: powerOfTwo, value: func(p point) (float64, bool) { return float64(p.Bytes), !p.SizeUnknown }},
		{title: "Keys", format: fraction, top: roundUp, value: func(p point) (float64, bool) { return float64(p.Keys), !p.SizeUnknown }},
		{
			title: "Hit ratio", top: func(float64) float64 { return 100 }, format: func(v float64) string { return fraction(v) + "%" },
			value: func(p point) (float64, bool) {
				return 100 * float64(p.Hits) / float64(p.Hits+p.Misses), p.Hits+p.Misses > 0
			},
		},
		{title: "Evictions per second", format: fraction, top: roundUp, ofCache: true, value: func(p point) (float64, bool) { return p.EvictionsPerSecond, true }},
		{title: "Commands refused or delayed", format: fraction, top: roundUp, alarms: true, value: func(p point) (float64, bool) { return float64(p.Limited), true }},
	}
}

// roundUp returns the smallest number of the series 1, 2, 5, 10, 20... that is at least v.
func roundUp(v float64) float64 {
	for power := 1.0; ; power *= 10 {
		for _, factor := range []float64{1, 2, 5} {
			if factor*power >= v {
				return factor * power
			}
		}
	}
}

// buildChart returns the chart of a measure. Its line has gaps where nothing is known.
func (m measure) buildChart(h adminapi.History) chart {
	c, step, span := chart{Title: m.title}, time.Duration(h.StepMs)*time.Millisecond, h.To.Sub(h.From)
	if step <= 0 || span < step {
		return c
	}
	type sample struct {
		at    time.Duration // Since the start of the period.
		value float64
	}
	var runs [][]sample // Consecutive samples.
	var highest float64
	values, previous := make([]string, span/step+1), -2*step
	for _, p := range h.Points {
		value, known := m.value(p)
		at := min(p.At.Add(step).Sub(h.From), span)
		if !known || at < 0 {
			continue
		}
		if at-previous > step {
			runs = append(runs, nil)
		}
		runs[len(runs)-1] = append(runs[len(runs)-1], sample{at, value})
		c.Latest, highest, previous = m.format(value), max(highest, value), at
		values[(at+step-1)/step] = c.Latest
	}
	if c.Known = len(runs) > 0; span-previous > 2*step {
		c.Latest = ""
	}
	top := m.top(highest)
	x := func(s sample) float64 { return chartWidth * float64(s.at) / float64(span) }
	for _, run := range runs {
		var points strings.Builder
		for _, s := range run {
			fmt.Fprintf(&points, "%.0f %.1f ", x(s), chartHeight*(1-s.value/top))
		}
		c.Line += "M" + points.String() + "h0" // A line of length zero is drawn as a dot.
		c.Area += fmt.Sprintf("M%.0f %d %sV%dZ", x(run[0]), chartHeight, points.String(), chartHeight)
	}
	c.Highest, c.Top, c.Values, c.Alarming = m.format(highest), m.format(top), strings.Join(values, "|"), m.alarms && highest > 0
	return c
}

type activityPage struct {
	History timeline
	Unused  bool // The whole last hour was recorded, and the namespace had no keys and no commands in it.
}

func showActivity(r *request) error {
	shown := slices.DeleteFunc(measures(), func(m measure) bool { return m.ofCache && r.Namespace.Eviction == "" })
	usage := loadTimeline(r, shown, r.Namespace.CreatedAt, func(ctx context.Context, period string) (adminapi.History, error) {
		return r.api.NamespaceHistory(ctx, r.Name, period)
	})
	r.Title, r.Live = "Activity", true
	render(r, http.StatusOK, "activity", activityPage{History: usage, Unused: usage.provesIdleHour()})
	return nil
}

func showClusterActivity(r *request) error {
	usage := loadTimeline(r, clusterMeasures(), time.Time{}, r.api.ClusterHistory)
	r.Title, r.Live = "History", true
	r.RefreshSlowly = usage.Period != usage.Periods()[0]
	render(r, statusOf(usage.Err), "cluster-activity", usage)
	return nil
}

type slowLogPage struct {
	section[adminapi.SlowLog]
	WithArguments bool
}

func showSlowLog(r *request) error {
	log := loadSection(r, func(ctx context.Context) (adminapi.SlowLog, error) { return r.api.SlowLog(ctx, r.Name) })
	r.Title, r.Live = "Slow log", true
	render(r, statusOf(log.Err), "slowlog", slowLogPage{section: log})
	return nil
}

// showSlowLogArguments doesn't refresh itself, because an admin's access to the arguments is audited.
func showSlowLogArguments(r *request) error {
	log := loadSection(r, func(ctx context.Context) (adminapi.SlowLog, error) { return r.api.SlowLogWithArguments(ctx, r.Name) })
	r.Title = "Slow log"
	render(r, statusOf(log.Err), "slowlog", slowLogPage{log, true})
	return nil
}
