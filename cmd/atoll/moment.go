package main

import (
	"fmt"
	"time"
)

// momentOf reads a time, or how long ago it was.
func momentOf(text string, now time.Time) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return at, nil
	}
	ago, err := time.ParseDuration(text)
	if err != nil || ago < 0 {
		return time.Time{}, fmt.Errorf("--at %q: it takes a time such as 2026-12-22T09:30:00Z, or how long ago, such as 15m", text)
	}
	return now.Add(-ago), nil
}
