package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// eventsMax is the number of marks that are listed in words. The charts show all.
	eventsMax = 50
	// reportJitter is how much of a step may be uncovered only because reports don't arrive exactly at its ends.
	reportJitter = 4 * time.Second
)

// period is a choice of how far back the charts go.
type period struct {
	Name          string // In the API.
	Label         string
	Start, Middle string // The labels of the time axis.
}

// timeline is the charts of one period of past usage, with the gaps and marks that they share.
type timeline struct {
	section[adminapi.History]
	Period period
	Charts []chart
	// SVG path data: the steps that were not recorded or only in part, and the marks.
	Missing, Partial, PrimaryChanges, Moves string
	Events                                  []adminapi.HistoryMark // The latest first.
}

// Periods returns the choices, the default first.
func (timeline) Periods() []period {
	return []period{
		{"1h", "hour", "1 h ago", "30 min"},
		{"24h", "24 hours", "24 h ago", "12 h"},
		{"7d", "7 days", "7 days ago", "3.5 days"},
		{"30d", "30 days", "30 days ago", "15 days"},
	}
}

// loadTimeline reads the period that the request asks for. The time before created is not a gap.
func loadTimeline(r *request, shown []measure, created time.Time, read func(_ context.Context, period string) (adminapi.History, error)) (t timeline) {
	name := cmp.Or(r.URL.Query().Get("period"), t.Periods()[0].Name)
	for _, p := range t.Periods() {
		if p.Name == name {
			t.Period = p
		}
	}
	t.section = loadSection(r, func(ctx context.Context) (adminapi.History, error) { return read(ctx, name) })
	if t.Err != nil || t.Value.StepMs <= 0 {
		return t
	}
	for _, m := range shown {
		t.Charts = append(t.Charts, m.buildChart(t.Value))
	}
	t.drawGaps(created)
	t.drawMarks()
	return t
}

func (t *timeline) x(at time.Time) float64 {
	share := float64(at.Sub(t.Value.From)) / float64(t.Value.To.Sub(t.Value.From))
	return chartWidth * min(max(share, 0), 1)
}

// drawGaps finds the steps that have ended and were not fully recorded.
func (t *timeline) drawGaps(created time.Time) {
	step := time.Duration(t.Value.StepMs) * time.Millisecond
	covered := map[int64]time.Duration{}
	for _, p := range t.Value.Points {
		covered[p.At.UnixMilli()] = time.Duration(p.CoveredMs) * time.Millisecond
	}
	var missing, partial []time.Time
	last := t.Value.To.Add(-step - reportJitter)
	for start := t.Value.From.Truncate(step).Add(step); !start.After(last); start = start.Add(step) {
		expected := min(step, start.Add(step).Sub(created))
		switch recorded := covered[start.UnixMilli()]; {
		case recorded+max(reportJitter, step/100) >= expected:
		case recorded == 0:
			missing = append(missing, start)
		default:
			partial = append(partial, start)
		}
	}
	t.Missing = t.drawBands(missing, step)
	t.Partial = t.drawBands(partial, step)
}

// drawBands returns a rectangle for each run of consecutive steps.
func (t *timeline) drawBands(starts []time.Time, step time.Duration) string {
	var path strings.Builder
	for i, start := range starts {
		if i == 0 || start.Sub(starts[i-1]) > step {
			fmt.Fprintf(&path, "M%.1f 0V%d", t.x(start), chartHeight)
		}
		if i == len(starts)-1 || starts[i+1].Sub(start) > step {
			fmt.Fprintf(&path, "H%.1fV0Z", t.x(start.Add(step)))
		}
	}
	return path.String()
}

func (t *timeline) drawMarks() {
	var primaryChanges, moves []string
	for _, mark := range slices.Backward(t.Value.Marks) {
		line := fmt.Sprintf("M%.0f 0V%d", t.x(mark.At), chartHeight)
		if mark.Kind == adminapi.MarkMove || mark.Kind == adminapi.MarkSplit {
			moves = append(moves, line)
		} else {
			primaryChanges = append(primaryChanges, line)
		}
		if len(t.Events) < eventsMax {
			t.Events = append(t.Events, mark)
		}
	}
	t.PrimaryChanges = strings.Join(slices.Compact(primaryChanges), "")
	t.Moves = strings.Join(slices.Compact(moves), "")
}

// provesIdleHour reports whether the timeline is of the last hour, and has no gaps, keys or commands.
func (t *timeline) provesIdleHour() bool {
	if t.Err != nil || t.Period != t.Periods()[0] {
		return false
	}
	if t.Missing != "" || t.Partial != "" {
		return false
	}
	return !slices.ContainsFunc(t.Value.Points, func(p adminapi.HistoryPoint) bool { return p.Keys > 0 || p.CommandsPerSecond > 0 })
}
