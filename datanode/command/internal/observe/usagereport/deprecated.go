package usagereport

import "time"

// Deprecated: Use ResendAll.
func (r *Reporter) Again() { r.ResendAll() }

// Deprecated: Use CoveredDuration.
func (r *Reporter) Covered() time.Duration { return r.CoveredDuration() }
