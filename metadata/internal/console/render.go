package console

import (
	"bytes"
	"fmt"
	"html/template"
	"io/fs"
	"math"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/atolldb/atoll/internal/admin/audittext"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// refreshHeader marks the requests with which the script refreshes a page.
const refreshHeader = "Atoll-Refresh"

// view is what a page's template receives.
type view[T any] struct {
	frame
	Data T
}

// render writes a page. name is its template's file without the extension.
func render[T any](r *request, status int, name string, data T) {
	if r.Header.Get(refreshHeader) == "" { // A refresh in another tab must not take the notice.
		r.Notice = r.takeNotice()
	}
	var page bytes.Buffer
	if err := r.console.templates()[name].Execute(&page, view[T]{r.frame, data}); err != nil {
		r.console.config.Log.Error("render a console page", "page", name, "err", err)
		http.Error(r.w, "The page could not be shown. See this node's log.", http.StatusInternalServerError)
		return
	}
	r.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	r.w.WriteHeader(status)
	_, _ = page.WriteTo(r.w) // It fails only if the browser is gone.
}

// parseTemplates combines each page's template with the layout and the shared parts.
func (c *Console) parseTemplates() map[string]*template.Template {
	shared := template.Must(template.New("layout.html").Funcs(c.templateFuncs()).ParseFS(files, "templates/layout.html", "templates/parts.html", "templates/timeline.html"))
	names, _ := fs.Glob(files, "templates/pages/*.html") // The pattern is valid.
	pages := map[string]*template.Template{}
	for _, name := range names {
		pages[strings.TrimSuffix(path.Base(name), ".html")] = template.Must(template.Must(shared.Clone()).ParseFS(files, name))
	}
	return pages
}

func (c *Console) templateFuncs() template.FuncMap {
	return template.FuncMap{
		"url":         c.url,
		"static":      func(name string) string { return c.url("static", name) + "?v=" + c.staticVersion },
		"text":        adminapi.Escape, // For users' text: makes control characters and changes of direction visible.
		"sentence":    func(err error) string { return sentence(err.Error()) },
		"auditValue":  audittext.Value,
		"capital":     capital,
		"size":        size,
		"count":       count,
		"commandRate": commandRate,
		"execution":   executionRate,
		"latency":     latency,
		"diskPercent": diskPercent,
		"digits":      groupDigits,
		"millis":      func(ms int64) string { return duration(time.Duration(ms) * time.Millisecond) },
		"micros":      func(us int64) string { return duration(time.Duration(us) * time.Microsecond) },
		"relative":    func(t time.Time) string { return relative(t, c.config.Now()) },
		"utc":         utc,
		"percent":     percent,
		"plural":      plural,
		"nearest":     nearestLimit,
		"limits":      limitUses,
		"labelSearch": labelSearch,
		"someLabels":  someLabels,
		"refusing":    func(n adminapi.Namespace) bool { return refusing(n, c.config.Now()) },
		"limited":     func(n adminapi.Namespace) bool { return limited(n, c.config.Now()) },
	}
}

// sentence turns an error's text into a sentence.
func sentence(text string) string {
	return strings.TrimSuffix(capital(adminapi.Escape(text)), ".") + "."
}

// capital begins a text with a capital letter, unless it begins with a command or with a field's name.
func capital(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if word, _, _ := strings.Cut(text, " "); size == 0 || word == "atoll" || strings.ContainsAny(word, "_.") {
		return text
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

// size formats a number of bytes, such as 1.5 KiB.
func size(n uint64) string {
	text := units.RoundSize(n)
	i := strings.IndexFunc(text, unicode.IsLetter)
	return text[:i] + "\u00a0" + text[i:]
}

// count formats a number that needn't be exact when it is large, such as 9,999 or 12.3k.
func count(n uint64) string {
	if n < 10_000 {
		return groupDigits(n)
	}
	return units.RoundCount(n)
}

// fraction formats a number that may be below 1, such as a rate. Only zero is shown as 0.
func fraction(v float64) string {
	switch {
	case v > 0 && v < 0.01:
		return "<0.01"
	case v < 100:
		return units.ThreeDigits(v)
	}
	return count(uint64(math.Round(v)))
}

// commandRate formats commands per second. The API counts them over a shorter time than the load, so it may report a load without any.
func commandRate(n uint64, load adminapi.Load) string {
	if n == 0 && load.ExecutionMsPerSecond > 0 {
		return "<1"
	}
	return count(n)
}

// executionRate formats milliseconds of execution time per second.
func executionRate(ms float64) string { return fraction(ms) + "\u00a0ms/s" }

// latency formats microseconds. Zero means that nothing was measured.
func latency(us float64) string {
	if us == 0 {
		return "–"
	}
	return duration(time.Duration(us * float64(time.Microsecond)))
}

// groupDigits formats an exact number, such as 1,234,567.
func groupDigits(n uint64) string {
	if n < 1000 {
		return strconv.FormatUint(n, 10)
	}
	return fmt.Sprintf("%s,%03d", groupDigits(n/1000), n%1000)
}

// plural formats a number with its noun, such as "1 key" or "1,200 keys".
func plural(n uint64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return groupDigits(n) + " " + noun
}

// percent returns part as a percentage of whole, at most 100.
func percent(part, whole uint64) int {
	return int(min(100, 100*float64(part)/float64(max(whole, 1))))
}

// duration formats a duration in the largest unit that gives at least two of it, such as 90 s or 3 min.
func duration(d time.Duration) string {
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"days", 24 * time.Hour}, {"h", time.Hour}, {"min", time.Minute}} {
		if d >= 2*unit.length || d == unit.length && unit.name != "days" {
			return fmt.Sprintf("%d\u00a0%s", d.Round(unit.length)/unit.length, unit.name)
		}
	}
	switch {
	case d >= time.Second:
		return units.ThreeDigits(d.Seconds()) + "\u00a0s"
	case d >= time.Millisecond || d == 0:
		return units.ThreeDigits(d.Seconds()*1e3) + "\u00a0ms"
	}
	return units.ThreeDigits(d.Seconds()*1e6) + "\u00a0µs"
}

// relative formats a time as a distance from now, such as "3 min ago" or "in 2 days".
func relative(t, now time.Time) string {
	switch d := now.Sub(t).Round(time.Second); {
	case d.Abs() < 2*time.Second:
		return "just now"
	case d.Abs() > 100*365*24*time.Hour: // Sub saturates after 292 years.
		return t.UTC().Format(time.DateOnly)
	case d < 0:
		return "in " + duration(-d)
	default:
		return duration(d) + " ago"
	}
}

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
