package rpc

import "time"

// Deprecated: Use Scale.
func (s TimeoutScale) Of(timeout time.Duration) time.Duration { return s.Scale(timeout) }
