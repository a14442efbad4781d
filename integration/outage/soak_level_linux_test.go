package outage

import (
	"math"
	"slices"
	"testing"
)

// soakGauge is a quantity that must be level in the last half of a soak. Over that time it may grow by a share of its median, plus a slack.
type soakGauge struct {
	name   string
	reduce func(samples []float64) float64 // Returns the figure of one window.
	share  float64
	slack  float64 // In the gauge's unit. Small figures vary too much for a share alone.
}

// The gauges. In an hour, each data node applies over a hundred thousand writes, and accepts over ten thousand connections.
var (
	// Each sample is the live heap at the last collection. It varies with the write buffers, and the slack is one of them.
	soakHeap = soakGauge{name: "heap MiB", reduce: medianOf, share: 0.05, slack: 4}
	// Resident memory also shows leaks outside the heap. It is about twice the live heap, and the runtime returns free pages at its own pace.
	soakResident = soakGauge{name: "resident MiB", reduce: medianOf, share: 0.10, slack: 8}
	// These leave out the goroutines that come on demand and the sockets of handed-off connections: see goroutineCounts. The bounds are
	// about what a leak of two in each cycle adds.
	soakGoroutines = soakGauge{name: "goroutines", reduce: medianOf, share: 0.05, slack: 4}
	soakFiles      = soakGauge{name: "open files", reduce: medianOf, share: 0.05, slack: 4}
	// After a compaction, the saves pin a second copy of the data for a minute, so the smallest use of a window counts. The share is for
	// the tables and the log segment that fill meanwhile. The slack is for the metadata nodes, whose Raft log and past usage reach their
	// fixed bounds only after days. A data node writes several times its size in an hour.
	soakDisk = soakGauge{name: "disk MiB", reduce: slices.Min[[]float64], share: 0.15, slack: 4}
	// Each sample is the p99 of the jobs since the previous one. Their median leaves out the seconds in which a killed node is replaced.
	// It mostly measures fsyncs and the scheduler, which vary with the machine's other work.
	soakP99 = soakGauge{name: "p99 ms", reduce: medianOf, share: 0.50, slack: 1}
)

func medianOf(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// growth estimates how much the figures of two or more equal windows grow from the first to the last, and returns how much they may.
// It uses the median slope of all pairs (Theil-Sen), so that one odd window of six neither fakes a trend nor hides one.
func (g soakGauge) growth(figures []float64) (growth, allowed float64) {
	var slopes []float64
	for i, earlier := range figures {
		for distance, later := range figures[i+1:] {
			slopes = append(slopes, (later-earlier)/float64(distance+1))
		}
	}
	return medianOf(slopes) * float64(len(figures)-1), g.share*medianOf(figures) + g.slack
}

// TestSoakLevel judges an hour of samples in six windows. The series are functions of the minute.
func TestSoakLevel(t *testing.T) {
	sawtooth := func(minute, period float64) float64 { return math.Mod(minute, period) / period }
	inWindow := func(minute float64, window int, value float64) float64 {
		if int(minute/10) == window {
			return value
		}
		return 0
	}
	for _, row := range []struct {
		name   string
		gauge  soakGauge
		series func(minute float64) float64
		level  bool
	}{
		{"constant", soakGoroutines, func(float64) float64 { return 300 }, true},
		{"shrinking", soakDisk, func(m float64) float64 { return 200 - m }, true},
		{"flushes", soakHeap, func(m float64) float64 { return 30 + 8*sawtooth(m, 1.9) }, true},
		{"compactions", soakDisk, func(m float64) float64 { return 100 + 50*sawtooth(m, 7) }, true},
		{"a slow last window", soakP99, func(m float64) float64 { return 5 + inWindow(m, 5, 100) }, true},
		{"a stall in each window", soakP99, func(m float64) float64 { return 5 + 4000*math.Floor(sawtooth(m, 10)+0.05) }, true},
		{"10 MiB an hour below flushes", soakHeap, func(m float64) float64 { return 30 + m/6 + 8*sawtooth(m, 1.9) }, false},
		{"1 MiB a minute below compactions", soakDisk, func(m float64) float64 { return 100 + m + 50*sawtooth(m, 7) }, false},
		{"a leak behind a large first window", soakResident, func(m float64) float64 { return 150 + m + inWindow(m, 0, 100) }, false},
		{"two goroutines in each cycle", soakGoroutines, func(m float64) float64 { return 60 + 2*math.Floor(m/10) }, false},
		{"a file in two minutes", soakFiles, func(m float64) float64 { return 200 + m/2 }, false},
		{"a step that stays", soakHeap, func(m float64) float64 { return 60 + 10*math.Floor(m/30) }, false},
		{"creeping latency", soakP99, func(m float64) float64 { return 5 + m/6 }, false},
	} {
		var figures []float64
		for window := range 6 {
			var samples []float64
			for i := range soakSamplesPerCycle {
				samples = append(samples, row.series(10*(float64(window)+float64(i)/soakSamplesPerCycle)))
			}
			figures = append(figures, row.gauge.reduce(samples))
		}
		if growth, allowed := row.gauge.growth(figures); (growth <= allowed) != row.level {
			t.Errorf("%s: %.1f grows by %.1f, and may grow by %.1f; want level: %t", row.name, figures, growth, allowed, row.level)
		}
	}
}
