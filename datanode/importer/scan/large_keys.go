package scan

import (
	"maps"
	"time"
)

// A changed key is read whole, however small the change was. To bound that traffic, a large key is not read again until
// a time that grows with its size has passed. An import that is about to finish ignores this.
const (
	LargeBytes           = 64 << 10  // Smaller values are never postponed.
	rereadBytesPerSecond = 128 << 10 // for each large key
	// postponeMax is the longest delay. It also bounds how much of a log a resumed import must read again.
	postponeMax = time.Minute
)

type largeKey struct {
	due   time.Time
	bytes int
}

// LargeKeyBytes returns the last size of a key for which RereadDue is false.
func (r *Reader) LargeKeyBytes(key string) int { return r.largeKeys[key].bytes }

// RereadDue reports whether a changed key should be read now. It is false for a large key that was read recently.
func (r *Reader) RereadDue(key string) bool {
	last, large := r.largeKeys[key]
	return !large || !r.Now().Before(last.due)
}

// delayRereadIfLarge records that a value of the given size has just been read.
func (r *Reader) delayRereadIfLarge(key string, bytes int) {
	if bytes < LargeBytes {
		delete(r.largeKeys, key)
		return
	}
	if r.largeKeys == nil {
		r.largeKeys = map[string]largeKey{}
	}
	delay := time.Duration(bytes) * (time.Second / rereadBytesPerSecond)
	r.largeKeys[key] = largeKey{due: r.Now().Add(min(delay, postponeMax)), bytes: bytes}
}

// forgetExpiredDelays drops the records of large keys whose delay has passed.
func (r *Reader) forgetExpiredDelays() {
	maps.DeleteFunc(r.largeKeys, func(key string, _ largeKey) bool { return r.RereadDue(key) })
}
