package outage

import "time"

// Deprecated: Use RecordFailure.
func (t *Teller) Failed(now time.Time, kind string) (tell bool, times int) {
	return t.RecordFailure(now, kind)
}
