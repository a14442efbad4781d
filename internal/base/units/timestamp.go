package units

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// TimeFormats describes what ParseTime accepts, for help texts and errors.
const TimeFormats = `"2026-12-22 09:30:00" (UTC, as tables print it), 09:30 or 2026-12-22T09:30 (local time), ` +
	`any of these with a zone (Z, +0100, Europe/Paris, local), Unix seconds, or how long ago (15m, 1d, "10 minutes ago")`

var (
	clockForm = regexp.MustCompile(`^(?:(\d{4}-\d\d-\d\d|(?i:today|yesterday))([Tt ]))?(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)? ?(.*)$`)
	agoPart   = regexp.MustCompile(`([\d.]+|\ban?\b) ?(sec|min|hour|day|week)(?:ond|ute)?s?\b`)
)

// ParseTime parses a moment in one of the TimeFormats. Local times are in the location of now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	s, _, _ := strings.Cut(strings.Join(strings.Fields(text), " "), " (") // FormatTime may add the local time in parentheses
	if m := clockForm.FindStringSubmatch(s); m != nil {
		at, err := parseClock(strings.ToLower(m[1]), m[2], m[3], m[4], m[5], now)
		if err != nil {
			return time.Time{}, fmt.Errorf("%q: %w", text, err)
		}
		return at, nil
	}
	// Only 10 and 13 digits are taken, so that neither "15" nor "20261222" becomes a day in 1970.
	if n, err := strconv.ParseUint(strings.TrimPrefix(s, "@"), 10, 63); err == nil {
		switch len(strconv.FormatUint(n, 10)) {
		case 10:
			return time.Unix(int64(n), 0), nil
		case 13:
			return time.UnixMilli(int64(n)), nil
		}
	}
	if ago, ok := parseAgo(strings.ToLower(s)); ok {
		return now.Add(-ago), nil
	}
	return time.Time{}, fmt.Errorf("%q: expected %s", text, TimeFormats)
}

// parseClock resolves the parts of clockForm. Without a zone, a date followed by a space is in UTC, since tables print that form;
// everything else is local, as in ISO 8601.
func parseClock(date, separator, minutes, seconds, zone string, now time.Time) (time.Time, error) {
	relative := date == "" || date == "today" || date == "yesterday"
	if zone == "" && !relative && separator == " " {
		zone = "UTC"
	}
	location, err := parseZone(zone, now)
	if err != nil {
		return time.Time{}, err
	}
	if relative {
		day := now.In(location)
		if date == "yesterday" {
			day = day.AddDate(0, 0, -1)
		}
		date = day.Format(time.DateOnly)
	}
	if seconds == "" {
		seconds = ":00"
	}
	wall, err := time.Parse(time.DateTime, date+" "+minutes+seconds)
	if err != nil {
		return time.Time{}, errors.New("there is no such date or time of day")
	}
	// When daylight saving time begins or ends, a wall-clock time occurs never or twice.
	var found []time.Time
	for _, near := range []time.Time{wall.AddDate(0, 0, -1), wall.AddDate(0, 0, 1)} {
		_, offset := near.In(location).Zone()
		at := wall.Add(-time.Duration(offset) * time.Second).In(location)
		if _, actual := at.Zone(); actual == offset && (len(found) == 0 || !found[0].Equal(at)) {
			found = append(found, at)
		}
	}
	if len(found) != 1 {
		return time.Time{}, errors.New("that local time is ambiguous or skipped because the clocks changed: add an offset, such as +0100")
	}
	return found[0], nil
}

// parseZone accepts an offset, UTC, a name from the time zone database, or the local zone by the word "local" or by its abbreviation.
// Other abbreviations are ambiguous.
func parseZone(zone string, now time.Time) (*time.Location, error) {
	switch strings.ToUpper(zone) {
	case "", "LOCAL":
		return now.Location(), nil
	case "Z", "UTC", "GMT":
		return time.UTC, nil
	}
	offset, _, _ := strings.Cut(zone, " ") // Go prints "+0100 CET"
	for _, layout := range []string{"-07:00", "-0700", "-07"} {
		if t, err := time.Parse(layout, offset); err == nil {
			_, seconds := t.Zone()
			return time.FixedZone("", seconds), nil
		}
	}
	for _, t := range []time.Time{now, now.AddDate(0, -6, 0)} {
		if name, seconds := t.Zone(); name == zone {
			return time.FixedZone(name, seconds), nil
		}
	}
	if strings.Contains(zone, "/") {
		if location, err := time.LoadLocation(zone); err == nil {
			return location, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %q: give an offset, such as +0100", zone)
}

// parseAgo parses "now", "1h30m", "1d", "10 minutes ago" and "an hour ago".
func parseAgo(s string) (time.Duration, bool) {
	if s == "now" {
		return 0, true
	}
	s = agoPart.ReplaceAllStringFunc(strings.TrimSuffix(s, " ago"), func(part string) string {
		m := agoPart.FindStringSubmatch(part)
		if m[1][0] == 'a' {
			m[1] = "1"
		}
		if weeks, err := strconv.Atoi(m[1]); m[2] == "week" && err == nil && weeks < math.MaxInt/7 {
			return strconv.Itoa(7*weeks) + "d"
		}
		return m[1] + m[2][:1]
	})
	ago, err := ParseDuration(s)
	return ago, err == nil && ago >= 0
}

// FormatTime formats a time in UTC, followed by the local time if that differs. ParseTime accepts the result.
func FormatTime(t time.Time) string {
	text := t.UTC().Format(zonedTime)
	if _, offset := t.Local().Zone(); offset != 0 {
		text += " (" + t.Local().Format(zonedTime) + ")"
	}
	return text
}

const zonedTime = time.DateTime + " MST"
