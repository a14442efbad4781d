package resp

import (
	"sync"
	"time"
)

// logEvery is the minimum interval between log lines of a kind that clients can provoke. Without this limit, clients
// could fill the disk.
const logEvery = time.Minute

// logLimiter allows one log line per logEvery, and counts the lines that it suppresses.
type logLimiter struct {
	mu         sync.Mutex
	next       time.Time
	suppressed int
}

// allow reports whether a line may be logged at now, and how many were suppressed since the last one.
func (r *logLimiter) allow(now time.Time) (suppressed int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Before(r.next) {
		r.suppressed++
		return 0, false
	}
	suppressed = r.suppressed
	r.next, r.suppressed = now.Add(logEvery), 0
	return suppressed, true
}
