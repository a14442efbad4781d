package rdbexport

import (
	"errors"
	"testing"
	"time"
)

func TestSenderWaitsForTheClient(t *testing.T) {
	for _, tt := range []struct {
		name            string
		unread, limited time.Duration // How long the client reads nothing, and how long the rate limit is used up.
		want            error
		wantBytes       int
	}{
		{"a client that catches up", unsentWait / 2, 0, nil, 3 * unsentMax},
		{"a client that never reads", time.Hour, 0, ErrSlow, unsentMax},
		{"a rate limit has no timeout", 0, 2 * unsentWait, nil, 3 * unsentMax},
	} {
		var elapsed time.Duration
		e := &Export{Client: Client{
			Send: func([]byte) error { return nil },
			Unsent: func() int64 {
				if elapsed < tt.unread {
					return unsentMax + 1
				}
				return 0
			},
			Limited: func(time.Time) bool { return elapsed < tt.limited },
			Err:     func() error { return nil },
			Wrote:   func(int) {},
			Clock:   func() time.Time { return time.Unix(0, 0).Add(elapsed) },
			Sleep:   func(d time.Duration) { elapsed += d },
		}}
		_, err := sender{e}.Write(make([]byte, 3*unsentMax))
		if !errors.Is(err, tt.want) || e.Bytes() != tt.wantBytes || err == nil && elapsed < max(tt.unread, tt.limited) {
			t.Errorf("%s: sent %d bytes in %v, with the error %v", tt.name, e.Bytes(), elapsed, err)
		}
	}
}
