package scan

import (
	"maps"
	"time"
)

// A changed key is read whole, however small the change was. To bound that traffic, a large key is not read again until
// a time that grows with its size has passed. An import that is about to finish ignores this.
const (
	largeBytes           = 64 << 10  // Smaller values are never postponed.
	rereadBytesPerSecond = 128 << 10 // for each large key
	// postponeMax is the longest delay. It also bounds how much of a log a resumed import must read again.
	postponeMax = time.Minute
)

// RereadDue reports whether a changed key should be read now. It is false for a large key that was read recently.
func (r *Reader) RereadDue(key string) bool {
	at, large := r.notBefore[key]
	return !large || !r.Now().Before(at)
}

// delayRereadIfLarge records that a value of the given size has just been read.
func (r *Reader) delayRereadIfLarge(key string, bytes int) {
	if bytes < largeBytes {
		delete(r.notBefore, key)
		return
	}
	if r.notBefore == nil {
		r.notBefore = map[string]time.Time{}
	}
	delay := time.Duration(bytes) * (time.Second / rereadBytesPerSecond)
	r.notBefore[key] = r.Now().Add(min(delay, postponeMax))
}

// forgetExpiredDelays drops the records of large keys whose delay has passed.
func (r *Reader) forgetExpiredDelays() {
	maps.DeleteFunc(r.notBefore, func(key string, _ time.Time) bool { return r.RereadDue(key) })
}
