//go:build !linux

package machine

import "time"

// Uptime uses the wall clock, which advances while the machine is suspended.
func (realHost) Uptime() time.Duration { return time.Duration(time.Now().UnixNano()) }
