package speed

import (
	"flag"
	"fmt"
	"html"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var update = flag.Bool("update", false, "rewrite the charts and the generated tables in the README and the manual from testdata")

// TestPublishedFigures checks that the charts and the generated tables in the README and the manual show the results in testdata.
func TestPublishedFigures(t *testing.T) {
	redis, valkey := publishedResults[benchLine](t, "commands", "redis-server"), publishedResults[benchLine](t, "commands", "Valkey")
	if !slices.EqualFunc(redis.Rows, valkey.Rows, func(a, b benchLine) bool { return a.Workload == b.Workload && a.Pipeline == b.Pipeline }) {
		t.Fatal("the results beside redis-server and Valkey have different workloads: measure both again")
	}
	const root = "../../"
	replace := func(name string, tables map[string]string) string { // The keys are patterns.
		page := cluster.ReadText(root + name)
		for pattern, with := range tables {
			old := regexp.MustCompile("(?m)^" + pattern).FindString(page)
			if old == "" {
				t.Fatalf("%s has no table that matches %s", name, pattern)
			}
			page = strings.Replace(page, old, with, 1)
		}
		return page
	}
	const rows = `.*\n(\|.*\n)*`
	for name, want := range map[string]string{
		"README.md": replace("README.md", map[string]string{
			`\| 1 million keys.*\n.*\n`: readmeRows(redis.Rows, valkey.Rows),
		}),
		"docs/performance.md": replace("docs/performance.md", map[string]string{
			`\| command \|` + rows:         commandsTable(redis.Rows),
			`\| workload \|` + rows:        applicationsTable(t),
			`\| idle connection \|` + rows: idleTable(t),
		}),
		"docs/images/commands.svg":        commandsChart(redis, valkey),
		"docs/images/noisy-neighbour.svg": neighbourChart(publishedResults[fairLine](t, "fair", "redis-server")),
	} {
		if *update {
			cluster.Must(t, os.WriteFile(root+name, []byte(want), 0o644))
		}
		if cluster.ReadText(root+name) != want {
			t.Errorf("%s doesn't match testdata: run go test ./integration/speed -run TestPublishedFigures -update", name)
		}
	}
}

// commandName returns the label of a workload of `atoll bench`.
func commandName(workload string) string {
	return strings.NewReplacer("MSET", "MSET of 10", "-", " of ").Replace(strings.ToUpper(workload))
}

// commandsTable returns Atoll's absolute figures for a few commands. The first half of lines has no pipeline, and the second half has.
func commandsTable(lines []benchLine) string {
	var b strings.Builder
	b.WriteString("| command | per second (p99) | 16 at a time |\n|---|---|---|\n")
	cell := func(l benchLine) string { return fmt.Sprintf("%s (%.1f ms)", thousands(l.A.Rate), l.A.P99/1000) }
	for i, l := range lines[:len(lines)/2] {
		if slices.Contains([]string{"set", "get", "hset"}, l.Workload) {
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", commandName(l.Workload), cell(l), cell(lines[len(lines)/2+i]))
		}
	}
	return b.String()
}

// applicationsTable returns the lines of the subtest applications.
func applicationsTable(t *testing.T) string {
	var b strings.Builder
	b.WriteString("| workload | per second | ratio | p99 | the other server's p99 |\n|---|---|---|---|---|\n")
	for _, a := range applications() {
		l := a.published(t)
		rate := thousands(l.A.Rate)
		if hundreds := int(math.Round(l.A.Rate / 100)); hundreds < 100 {
			rate = strings.TrimPrefix(fmt.Sprintf("%d,%d00", hundreds/10, hundreds%10), "0,")
		}
		fmt.Fprintf(&b, "| %s | %s | %.2f | %.1f ms | %.1f ms |\n", a.label, rate, l.Ratio.Median, l.A.P99/1000, l.B.P99/1000)
	}
	return b.String()
}

// idleTable returns the lines of the subtest idle.
func idleTable(t *testing.T) string {
	var b strings.Builder
	b.WriteString("| idle connection | Atoll | redis-server |\n|---|---|---|\n")
	for _, kind := range idleKinds() {
		l := publishedResults[idleLine](t, "idle/"+kind.name, "redis-server").Rows[0]
		fmt.Fprintf(&b, "| %s | %.1f KiB | %.1f KiB |\n", kind.label, l.Atoll, l.Rival)
	}
	return b.String()
}

// readmeRows returns the README's rows for cached data: GET and SET, without and with pipelines.
func readmeRows(redis, valkey []benchLine) string {
	cell := func(workload string, pipelined bool) string {
		i := slices.IndexFunc(redis, func(l benchLine) bool { return l.Workload == workload && (l.Pipeline > 1) == pipelined })
		return fmt.Sprintf("%s (%.2f of Redis, %.2f of Valkey)", thousands(redis[i].A.Rate), redis[i].Ratio.Median, valkey[i].Ratio.Median)
	}
	return fmt.Sprintf("| 1 million keys, **all cached** | %s | %s |\n| the same, pipelines of 16 | %s | %s |\n",
		cell("get", false), cell("set", false), cell("get", true), cell("set", true))
}

// thousands rounds a rate to thousands, and separates its digits by commas.
func thousands(rate float64) string {
	n := int(math.Round(rate / 1000))
	if n >= 1000 {
		return fmt.Sprintf("%d,%03d,000", n/1000, n%1000)
	}
	return fmt.Sprintf("%d,000", n)
}

// The servers' colours are from Okabe and Ito's palette, which colour-blind readers can tell apart.
const (
	atollColour, redisColour, valkeyColour = "#0072b2", "#e69f00", "#56b4e9"
	inkColour, gridColour                  = "#1f2328", "#d8dde3"
)

// chart is an SVG image that is 800 pixels wide. Its background is opaque, so that it can be read on a dark page.
type chart struct{ strings.Builder }

func newChart(height float64, title, subtitle, caption string) *chart {
	c := &chart{}
	fmt.Fprintf(c, `<svg xmlns="http://www.w3.org/2000/svg" width="800" height="%g" viewBox="0 0 800 %[1]g" role="img"`+
		` font-family="Helvetica, Arial, sans-serif" font-size="13" fill="%s">`+"\n<title>%s</title>\n", height, inkColour, html.EscapeString(title))
	c.rect(0, 0, 800, height, "#ffffff")
	c.text(20, 26, `font-size="18" font-weight="bold"`, title)
	c.text(20, 50, `font-size="13"`, subtitle)
	c.text(20, height-18, `font-size="11"`, caption)
	return c
}

func (c *chart) rect(x, y, width, height float64, colour string) {
	fmt.Fprintf(c, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`+"\n", x, y, width, height, colour)
}

// text writes a line of text that is vertically centred on y.
func (c *chart) text(x, y float64, attributes, text string) {
	fmt.Fprintf(c, `<text x="%.1f" y="%.1f" dy="0.35em" %s>%s</text>`+"\n", x, y, attributes, html.EscapeString(text))
}

func (c *chart) finish() string { return c.String() + "</svg>\n" }

// commandsChart draws Atoll's rates as ratios to both rivals, in one panel without pipelines and one with them.
func commandsChart(redis, valkey *results[benchLine]) string {
	const top, rowHeight, barHeight, panelWidth, barWidthMax = 104.0, 38.0, 15.0, 330.0, 275.0
	commands, ratioMax := len(redis.Rows)/2, 1.0
	for _, l := range slices.Concat(redis.Rows, valkey.Rows) {
		ratioMax = min(max(ratioMax, l.Ratio.Median), 2) // An outlier must not shrink all other bars.
	}
	bottom, unit := top+float64(commands)*rowHeight, barWidthMax/ratioMax
	c := newChart(bottom+60, "Atoll's rate as a ratio to redis-server and Valkey",
		"Commands per second on cached data, divided by the other server's. Above 1, Atoll is faster.", redis.method()+"; "+valkey.method())
	for panel, rows := range slices.Collect(slices.Chunk(redis.Rows, commands)) {
		left, heading := 135+float64(panel)*panelWidth, "One command at a time"
		if rows[0].Pipeline > 1 {
			heading = fmt.Sprintf("%d at a time", rows[0].Pipeline)
		}
		c.text(left, top-20, `font-weight="bold"`, heading)
		for i, l := range rows {
			y := top + float64(i)*rowHeight
			if panel == 0 {
				c.text(left-10, y+barHeight, `text-anchor="end"`, commandName(l.Workload))
			}
			for j, rival := range []*results[benchLine]{redis, valkey} {
				ratio, barTop := rival.Rows[panel*commands+i].Ratio.Median, y+float64(j)*(barHeight+1)
				width := min(ratio, ratioMax) * unit
				c.rect(left, barTop, width, barHeight, []string{redisColour, valkeyColour}[j])
				if ratio > ratioMax { // A gap shows that the bar is cut.
					c.rect(left+width-14, barTop, 4, barHeight, "#ffffff")
				}
				// The figure of a short bar stands behind the line at 1, which would otherwise cross it.
				c.text(left+max(width, unit)+5, barTop+barHeight/2, `font-size="12"`, fmt.Sprintf("%.2f", ratio))
				if i == 0 {
					c.text(left+5, barTop+barHeight/2, `font-size="12"`, "to "+rival.Rival)
				}
			}
		}
		c.rect(left+unit-0.75, top-6, 1.5, bottom-top+6, inkColour)
		c.text(left, bottom+12, `text-anchor="middle"`, "0")
		c.text(left+unit, bottom+12, `text-anchor="middle"`, "1 = equally fast")
	}
	return c.finish()
}

// neighbourChart draws the quiet tenant's p99 beside each storm. It uses markers, because a logarithmic axis has no zero for bars.
func neighbourChart(fair *results[fairLine]) string {
	const top, rowHeight, left, axisWidth = 104.0, 42.0, 335.0, 400.0
	low, high := -1.0, 3.0 // The ends of the axis, as powers of ten of a millisecond.
	for _, l := range fair.Rows {
		low, high = min(low, math.Floor(math.Log10(min(l.Atoll, l.Rival)/1000))), max(high, math.Ceil(math.Log10(max(l.Atoll, l.Rival)/1000)))
	}
	x := func(ms float64) float64 { return left + (math.Log10(ms)-low)/(high-low)*axisWidth }
	bottom := top + float64(len(fair.Rows))*rowHeight
	c := newChart(bottom+60, "A quiet tenant's latency beside a noisy tenant",
		"p99 of SET in milliseconds, on a logarithmic scale. Further left is better.", fair.method())
	c.text(left-15, top-16, `text-anchor="end" font-weight="bold"`, "The noisy tenant's load")
	for power := low; power <= high; power++ {
		ms := math.Pow10(int(power))
		c.rect(x(ms)-0.5, top, 1, bottom-top, gridColour)
		c.text(x(ms), bottom+14, `text-anchor="middle"`, fmt.Sprintf("%g ms", ms))
	}
	for i, l := range fair.Rows {
		y := top + float64(i)*rowHeight
		c.rect(20, y, 760, 1, gridColour)
		c.text(left-15, y+rowHeight/2, `text-anchor="end"`, l.Storm)
		for j, ms := range []float64{l.Atoll / 1000, l.Rival / 1000} {
			label, middle := fmt.Sprintf("%.*f", min(max(1-int(math.Floor(math.Log10(ms))), 0), 2), ms), y+13+float64(j)*17
			if i == 0 {
				label += " " + []string{"Atoll", fair.Rival}[j]
			}
			if j == 0 {
				fmt.Fprintf(c, `<circle cx="%.1f" cy="%.1f" r="6" fill="%s"/>`+"\n", x(ms), middle, atollColour)
			} else {
				c.rect(x(ms)-5.5, middle-5.5, 11, 11, redisColour)
			}
			c.text(x(ms)+11, middle, `font-size="12"`, label)
		}
	}
	return c.finish()
}
