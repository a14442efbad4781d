package units

import (
	"strings"
	"testing"
	"time"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "1000": 1000, " 1000 B": 1000, "512MiB": 512 << 20, "10 GiB": 10 << 30, "1.5GiB": 3 << 29, "0.5kib": 512, "8388607TiB": 8388607 << 40,
	} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("%q is %d, %v; want %d", text, got, err, want)
		}
	}
	for text, hint := range map[string]string{
		"": "", "-1": "", "1.5": "", "GiB": "", "1e3": "", "0x10": "", "1e3GiB": "", "8388608TiB": "", "8388608.0TiB": "", "1XB": "", "1 2": "", ".GiB": "",
		"1GB": "did you mean 1GiB?", "1gb": "did you mean 1GiB?", "1.5G": "did you mean 1.5GiB?", "64m": "did you mean 64MiB?",
	} {
		if got, err := ParseSize(text); err == nil || !strings.HasSuffix(err.Error(), "10GiB"+map[bool]string{true: "; " + hint}[hint != ""]) {
			t.Errorf("%q is %d, %v", text, got, err)
		}
	}
}

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "250ms": 250 * time.Millisecond, "10 s": 10 * time.Second, "1d": day, "30 d": 30 * day, "1d12h": 36 * time.Hour, "1d 30m": day + 30*time.Minute,
		"-1h": -time.Hour,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
	for text, hint := range map[string]string{
		"": "", "d": "", "-1d": "", "1.5d": "", "1d-1h": "", "1d1d": "", "106752d": "", "106751d23h59m": "", "one day": "", "10": "did you mean 10s?",
	} {
		if got, err := ParseDuration(text); err == nil || !strings.HasSuffix(err.Error(), "or 30d"+map[bool]string{true: "; " + hint}[hint != ""]) {
			t.Errorf("%q is %v, %v", text, got, err)
		}
	}
}
