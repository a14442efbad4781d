package tenant

import (
	"time"

	"golang.org/x/sys/unix"
)

// uptime returns the time since boot. Unlike Go's monotonic clock, it advances while the machine is suspended, which
// matters because a token may be revoked during that time.
func uptime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		return time.Duration(time.Now().UnixNano())
	}
	return time.Duration(t.Nano())
}
