package work

import (
	"testing"
	"time"
)

const limit = 320 * time.Microsecond

func TestBudget(t *testing.T) {
	const stepsMax = 10_000
	for _, tt := range []struct {
		name        string
		args, bytes int
		real        func(step int) time.Duration // The real duration of a step whose estimate is a microsecond.
		least, most int                          // The steps before the interruption.
	}{
		{name: "the clock stands still", real: func(int) time.Duration { return 0 }, least: 320, most: 331},
		{name: "steps are slower than estimated", real: func(int) time.Duration { return 4 * time.Microsecond }, least: 80, most: 100},
		{name: "each step waits", real: func(int) time.Duration { return time.Second }, least: 33, most: 44},
		{name: "one preemption", real: func(step int) time.Duration { return map[int]time.Duration{50: time.Second}[step] }, least: 210, most: 240},
		{name: "many arguments", args: 400, real: func(int) time.Duration { return 0 }, least: 1320, most: 1331},
		{name: "many arguments and slow steps", args: 400, real: func(int) time.Duration { return 4 * time.Microsecond }, least: 330, most: 355},
		{name: "a large argument", bytes: 400 << 10, real: func(int) time.Duration { return 0 }, least: 1320, most: 1331},
	} {
		t.Run(tt.name, func(t *testing.T) {
			now := time.Hour
			b := Budget{Clock: func() time.Duration { return now }}
			for range 2 { // Each request gets the whole budget.
				b.Start(limit)
				b.AllowForArguments(tt.args, tt.bytes)
				steps := 0
				for steps < stepsMax && b.TrySpend(time.Microsecond) {
					now += tt.real(steps)
					steps++
				}
				if steps < tt.least || steps > tt.most {
					t.Errorf("interrupted after %d steps, want %d to %d", steps, tt.least, tt.most)
				}
			}
		})
	}
}

func interrupts(call func(*Budget), b *Budget) (yes bool) {
	defer func() { yes = recover() != nil }()
	call(b)
	return false
}

func TestOnlyAStartedBudgetInterrupts(t *testing.T) {
	for name, call := range map[string]func(*Budget){
		"Spend":            func(b *Budget) { b.Spend(2 * limit) },
		"Require":          func(b *Budget) { b.Require(2 * limit) },
		"RequireUnlimited": (*Budget).RequireUnlimited,
	} {
		b := &Budget{Clock: func() time.Duration { return 1 }}
		b.Start(limit)
		if !interrupts(call, b) {
			t.Errorf("%s doesn't interrupt", name)
		}
		b.Stop()
		if interrupts(call, b) || interrupts(call, nil) {
			t.Errorf("%s interrupts without a limit", name)
		}
	}
}
