package ctl

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/width"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const topLegend = "LIMIT: use of the nearest hard limit; *: over a soft limit"

// nameColumnsMin is the width to which names are shortened before a column is left out.
const nameColumnsMin = 12

// optionalColumns are the columns that a narrow terminal leaves out, in that order, each with the --sort that keeps it.
var optionalColumns = []struct{ header, sort string }{
	{"MEAN", adminapi.SortLatency}, {"IN/S", "in"}, {"LOG/S", adminapi.SortLogged}, {"DISK/S", adminapi.SortDiskRead}, {"P99", adminapi.SortP99}, {"OUT/S", "out"},
}

// latencyText formats microseconds with a unit.
func latencyText(us float64) string {
	switch {
	case us == 0:
		return "-"
	case us < 999.5:
		return units.ThreeDigits(us) + "us"
	case us < 999.5e3:
		return units.ThreeDigits(us/1e3) + "ms"
	}
	return units.ThreeDigits(us/1e6) + "s"
}

// plainDecimal formats a number for a pipe.
func plainDecimal(v float64) string { return fmt.Sprintf("%.3f", v) }

// topLines formats namespaces as a header line and one line each. Names are shortened so that the lines fit the terminal's columns.
func topLines(s topSample, columns int) []string {
	rows := [][]string{{"NAMESPACE", "KEYS", "BYTES", "CONNS", "CMD/S", "EXEC", "MEAN", "P99", "DISK/S", "LOG/S", "IN/S", "OUT/S", "LIMITED", "LIMIT"}}
	for _, n := range s.list {
		u := n.Usage
		keys, bytes := "-", "-" // the primary is down, or the namespace is empty and unused
		if u.Keys != nil {
			keys, bytes = units.RoundCount(*u.Keys), cli.ByteSize(orZero(u.Bytes)).String()
		}
		rows = append(rows, []string{
			cli.Escape(n.Name), keys, bytes, units.RoundCount(u.Connections), units.RoundCount(u.CommandsPerSecond),
			fmt.Sprintf("%.1f%%", u.ExecutionMsPerSecond/10), latencyText(u.LatencyUs), latencyText(u.LatencyP99Us),
			cli.ByteSize(u.DiskReadBytesPerSecond).String(), cli.ByteSize(u.LoggedBytesPerSecond).String(),
			cli.ByteSize(u.InBytesPerSecond).String(), cli.ByteSize(u.OutBytesPerSecond).String(), units.RoundCount(u.Limited), cli.Escape(limitText(n)),
		})
	}
	widths, total := make([]int, len(rows[0])), 0
	for i := range widths {
		for _, row := range rows {
			widths[i] = max(widths[i], textWidth(row[i]))
		}
		total += widths[i]
	}
	for _, c := range optionalColumns {
		if total-widths[0]+min(widths[0], nameColumnsMin)+len(widths)-1 <= columns {
			break
		}
		if i := slices.Index(rows[0], c.header); c.sort != s.sort {
			total, widths = total-widths[i], slices.Delete(widths, i, i+1)
			for r := range rows {
				rows[r] = slices.Delete(rows[r], i, i+1)
			}
		}
	}
	gaps, gap := len(widths)-1, "  "
	if total+2*gaps > columns {
		gap = " "
		widths[0] = max(len("NAMESPACE"), min(widths[0], widths[0]+columns-total-gaps))
	}
	lines := make([]string, len(rows))
	for r, row := range rows {
		name := shorten(row[0], widths[0])
		var line strings.Builder
		line.WriteString(name + strings.Repeat(" ", widths[0]-textWidth(name)))
		for i := 1; i < gaps; i++ {
			fmt.Fprintf(&line, "%s%*s", gap, widths[i], row[i])
		}
		lines[r] = clip(line.String()+gap+row[gaps], columns)
	}
	return lines
}

// shortLimits are the names of limits as the columns abbreviate them.
var shortLimits = map[string]string{
	"connections": "conns", "commands_per_second": "cmd/s", "in_bytes_per_second": "in/s", "out_bytes_per_second": "out/s", "execution_ms_per_second": "exec",
}

// limitText formats the LIMIT column: the hard limit that the namespace is closest to reaching, or the namespace's
// state if it isn't active.
func limitText(n adminapi.Namespace) string {
	if state := stateText(n); state != adminapi.StateActive {
		return state
	}
	text := "-"
	if name, percent := nearestLimit(n.Usage); name != "" {
		text = fmt.Sprintf("%d%% %s", percent, cmp.Or(shortLimits[name], name))
	}
	if len(n.Usage.OverSoft) > 0 {
		text += "*"
	}
	return text
}

// nearestLimit returns the hard limit with the highest percentage in use. The name is empty if there is no hard limit.
func nearestLimit(u *adminapi.NamespaceUsage) (name string, percent uint64) {
	for _, limit := range slices.Sorted(maps.Keys(u.PercentOfHard)) {
		if name == "" || u.PercentOfHard[limit] > percent {
			name, percent = limit, u.PercentOfHard[limit]
		}
	}
	return name, percent
}

// textWidth returns how many terminal columns a text takes.
func textWidth(s string) (columns int) {
	for _, r := range s {
		switch kind := width.LookupRune(r).Kind(); {
		case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
			columns += 2
		case !unicode.Is(unicode.Mn, r):
			columns++
		}
	}
	return columns
}

// clip cuts off the end of a text that is wider than columns.
func clip(s string, columns int) string {
	for i, r := range s {
		if columns -= textWidth(string(r)); columns < 0 {
			return s[:i]
		}
	}
	return s
}

// shorten cuts the middle out of a name that is wider than columns, since names often differ only at one end.
func shorten(name string, columns int) string {
	if textWidth(name) <= columns {
		return name
	}
	head, tail := clip(name, (columns-1)/2), []rune(name)
	for textWidth(string(tail)) > columns-1-textWidth(head) {
		tail = tail[1:]
	}
	return head + "~" + string(tail)
}
