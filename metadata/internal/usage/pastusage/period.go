package pastusage

import "time"

// Period is a length of time, up to the present, for which the past usage can be read.
type Period struct {
	Name       string
	Span, Step time.Duration
}

// resolutions returns the longest period of each length of step, the finest first.
func resolutions() []Period {
	return []Period{{"1h", Span, Step}, {"24h", 24 * time.Hour, 5 * time.Minute}, {"30d", 30 * 24 * time.Hour, time.Hour}}
}

// PeriodNamed returns a period. The empty name means the last hour.
func PeriodNamed(name string) (_ Period, ok bool) {
	for _, period := range append(resolutions(), Period{"7d", 7 * 24 * time.Hour, time.Hour}) {
		if name == "" || name == period.Name {
			return period, true
		}
	}
	return Period{}, false
}

func (p Period) steps() int { return int(p.Span / p.Step) }
