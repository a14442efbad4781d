package lua

import (
	"errors"
	"testing"
)

// A script continues while More grants it more memory. An error from Pause stops it, even inside a pcall.
func TestLimitsAsked(t *testing.T) {
	s := sandbox(t)
	p, err := Compile("local t = {} for i = 1, 1e5 do t[i] = i .. 'x' end pcall(function() while true do end end)", "@user_script")
	if err != nil {
		t.Fatal(err)
	}
	bounds, enough, pauses := 0, errors.New("that is enough"), 0
	limits := Limits{Bytes: 1 << 20,
		More: func(live int) int { bounds++; return 2 * live },
		Pause: func() error {
			if pauses++; pauses == 1000 {
				return enough
			}
			return nil
		}}
	_, err = s.Run(p, limits)
	var killed *Killed
	if !errors.As(err, &killed) || !errors.Is(err, enough) || bounds == 0 || bounds > 10 {
		t.Errorf("ended by %v after %d pauses and %d bounds", err, pauses, bounds)
	}
	s.Reset()
	limits.More, pauses = func(int) int { return 0 }, 0
	if _, err = s.Run(p, limits); !errors.Is(err, ErrMemory) {
		t.Errorf("without more memory: %v", err)
	}
}
