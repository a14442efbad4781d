package speed

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strconv"
	"strings"
)

// The servers' colours are from Okabe and Ito's palette, which colour-blind readers can tell apart.
const (
	atollColour, redisColour = "#0072b2", "#e69f00"
	inkColour, gridColour    = "#1f2328", "#d8dde3"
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

// commandsChart draws a histogram of the ratios of all data commands. Each bar spans a tenth, and the last one is open-ended.
func commandsChart(f *figures) string {
	const (
		bars         = 16
		left         = 40.0
		bottom       = 270.0
		barWidth     = 45.0
		barHeightMax = 160.0
	)
	counts := make([]int, bars)
	for _, line := range f.Table {
		counts[min(int(line.Ratio*10), bars-1)]++
	}
	subtitle := fmt.Sprintf("Number of cases, out of %d. A case is a command on values of one size.", len(f.Table))
	c := newChart(bottom+65, "Atoll's rate as a ratio to Redis, over the data commands of Redis 7.0", subtitle, f.caption(f.Run/10))
	for i, count := range counts {
		x := left + float64(i)*barWidth
		height := barHeightMax * float64(count) / float64(slices.Max(counts))
		colour := atollColour
		if i < 10 {
			colour = redisColour
		}
		c.rect(x+1, bottom-height, barWidth-2, height, colour)
		c.text(x+barWidth/2, bottom-height-9, `text-anchor="middle" font-size="12"`, strconv.Itoa(count))
		c.text(x, bottom+14, `text-anchor="middle"`, fmt.Sprintf("%.1f", float64(i)/10))
	}
	c.text(left+bars*barWidth, bottom+14, `text-anchor="middle"`, "more")
	c.rect(left, bottom, bars*barWidth, 1, inkColour)
	const equal = left + 10*barWidth
	c.rect(equal-0.75, 70, 1.5, bottom-70, inkColour)
	c.text(equal-10, 78, `text-anchor="end" font-weight="bold"`, "Redis is faster")
	c.text(equal+10, 78, `font-weight="bold"`, "Atoll is faster")
	return c.finish()
}

// neighbourChart draws the quiet tenant's p99 beside each storm. It uses markers, because a logarithmic axis has no zero for bars.
func neighbourChart(f *figures) string {
	const top, rowHeight, left, axisWidth = 104.0, 42.0, 335.0, 400.0
	low, high := -1.0, 3.0 // The ends of the axis, as powers of ten of a millisecond.
	for _, l := range f.Fair {
		low, high = min(low, math.Floor(math.Log10(min(l.Atoll, l.Peer)/1000))), max(high, math.Ceil(math.Log10(max(l.Atoll, l.Peer)/1000)))
	}
	x := func(ms float64) float64 { return left + (math.Log10(ms)-low)/(high-low)*axisWidth }
	bottom := top + float64(len(f.Fair))*rowHeight
	c := newChart(bottom+60, "A quiet tenant's latency beside a noisy tenant",
		"p99 of SET in milliseconds, on a logarithmic scale. Further left is better.", f.caption(stormRuns*f.Run))
	c.text(left-15, top-16, `text-anchor="end" font-weight="bold"`, "The noisy tenant's load")
	for power := low; power <= high; power++ {
		ms := math.Pow10(int(power))
		c.rect(x(ms)-0.5, top, 1, bottom-top, gridColour)
		c.text(x(ms), bottom+14, `text-anchor="middle"`, fmt.Sprintf("%g ms", ms))
	}
	for i, l := range f.Fair {
		y := top + float64(i)*rowHeight
		c.rect(20, y, 760, 1, gridColour)
		c.text(left-15, y+rowHeight/2, `text-anchor="end"`, l.Storm)
		for j, ms := range []float64{l.Atoll / 1000, l.Peer / 1000} {
			label, middle := fmt.Sprintf("%.*f", min(max(1-int(math.Floor(math.Log10(ms))), 0), 2), ms), y+13+float64(j)*17
			if i == 0 {
				label += " " + []string{atollName, redisName}[j]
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
