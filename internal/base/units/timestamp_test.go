package units

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParseTime(t *testing.T) {
	paris, err := time.LoadLocation("Europe/Paris")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 26, 12, 0, 0, 0, paris) // 11:00 UTC
	for text, want := range map[string]string{
		"2026-12-26 06:06:21":                    "2026-12-26T06:06:21Z",
		" 2026-12-26  06:06:21 UTC\n":            "2026-12-26T06:06:21Z",
		"2026-12-26 06:06:21 UTC (07:06:21 CET)": "2026-12-26T06:06:21Z",
		"2026-12-26 06:06":                       "2026-12-26T06:06:00Z",
		"2026-12-26T06:06:21.5Z":                 "2026-12-26T06:06:21.5Z",
		"2026-12-26T06:06:21+05:30":              "2026-12-26T00:36:21Z",
		"2026-12-26T06:06:21+0100":               "2026-12-26T05:06:21Z",
		"2026-12-26 06:06:21 -0800":              "2026-12-26T14:06:21Z",
		"2026-12-26 06:06:21+01":                 "2026-12-26T05:06:21Z",
		"2026-12-26 06:06:21 +0100 CET":          "2026-12-26T05:06:21Z",
		"2026-12-26 06:06:21 CET":                "2026-12-26T05:06:21Z",
		"2026-07-01 06:06:21 CEST":               "2026-07-01T04:06:21Z",
		"2026-12-26 06:06:21 local":              "2026-12-26T05:06:21Z",
		"2026-12-26 06:06:21 America/New_York":   "2026-12-26T11:06:21Z",
		"2026-12-26T06:06:21":                    "2026-12-26T05:06:21Z",
		"2026-07-01T06:06":                       "2026-07-01T04:06:00Z",
		"9:30":                                   "2026-12-26T08:30:00Z",
		"09:30:05 utc":                           "2026-12-26T09:30:05Z",
		"Yesterday 23:00":                        "2026-12-25T22:00:00Z",
		"1798265181":                             "2026-12-26T06:06:21Z",
		"@1798265181":                            "2026-12-26T06:06:21Z",
		"1798265181250":                          "2026-12-26T06:06:21.25Z",
		"now":                                    "2026-12-26T11:00:00Z",
		"0":                                      "2026-12-26T11:00:00Z",
		"15m":                                    "2026-12-26T10:45:00Z",
		"1d":                                     "2026-12-25T11:00:00Z",
		"1h30m ago":                              "2026-12-26T09:30:00Z",
		"10 minutes ago":                         "2026-12-26T10:50:00Z",
		"1.5 hours ago":                          "2026-12-26T09:30:00Z",
		"an hour ago":                            "2026-12-26T10:00:00Z",
		"1 day 2 hours 5 secs ago":               "2026-12-25T08:59:55Z",
		"2 weeks ago":                            "2026-12-12T11:00:00Z",
	} {
		at, err := ParseTime(text, now)
		if got := at.UTC().Format(time.RFC3339Nano); err != nil || got != want {
			t.Errorf("%q is %s, %v; want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"":                        "expected",
		"15":                      "expected",
		"20261226":                "expected",
		"-5m":                     "expected",
		"2026-12-26":              "expected",
		"3 months ago":            "expected",
		"1.5 weeks ago":           "expected",
		"2026-02-30 10:00":        "no such date",
		"25:00":                   "no such date",
		"9:30 pm":                 `unknown time zone "pm"`,
		"2026-12-26 06:06:21 EST": `unknown time zone "EST"`,
		"2026-10-25T02:30":        "the clocks changed",
		"2026-03-29T02:30":        "the clocks changed",
	} {
		if at, err := ParseTime(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is %v, %v; want an error with %q", text, at, err, want)
		}
	}
}
