package diskshare

import "time"

const (
	// A trend needs trendMin of growth. Its rate is measured over the last one to two times trendWindow.
	trendMin    = 3 * time.Second
	trendWindow = 10 * time.Minute
	// A trend ends when the data hasn't grown for a quarter of its duration, within these bounds.
	pauseMin = 5 * time.Second
	pauseMax = 5 * time.Minute
	// diskFactorMax limits the bytes on disk for each byte of keys and values. The rest is garbage, which compactions will remove.
	diskFactorMax = 2
)

// Sample is the size of a store at one moment.
type Sample struct {
	At        time.Time
	DataBytes int64 // Growth.Net.
	DiskBytes int64 // The sstables and what is about to be flushed.
}

// Trend estimates how fast a store fills its disk. It isn't safe for concurrent use.
type Trend struct {
	began    time.Time
	from     Sample // The rate is measured from here.
	nextFrom Sample
	peak     Sample // The first sample with the most data.
}

// Observe takes the next sample. It returns the bytes per second at which the disk fills, and for how long the data has been
// growing. Both are 0 if it doesn't grow.
func (t *Trend) Observe(now Sample) (bytesPerSecond float64, lasted time.Duration) {
	if now.DataBytes > t.peak.DataBytes {
		t.peak = now
	}
	pause := min(max(t.peak.At.Sub(t.began)/4, pauseMin), pauseMax)
	if t.began.IsZero() || t.peak.At.Equal(t.began) || now.At.Sub(t.peak.At) > pause {
		*t = Trend{began: now.At, from: now, nextFrom: now, peak: now}
	}
	if now.At.Sub(t.nextFrom.At) >= trendWindow {
		t.from = t.nextFrom
		t.nextFrom = now
	}
	lasted = t.peak.At.Sub(t.began)
	grown := min(now.DiskBytes-t.from.DiskBytes, diskFactorMax*(now.DataBytes-t.from.DataBytes))
	if lasted < trendMin || grown <= 0 {
		return 0, 0
	}
	return float64(grown) / now.At.Sub(t.from.At).Seconds(), lasted
}
