//go:build !linux

package tenant

import "time"

// uptime returns a clock reading for measuring intervals. It uses the wall clock, which advances while the machine is
// suspended.
func uptime() time.Duration { return time.Duration(time.Now().UnixNano()) }
