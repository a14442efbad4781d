package stall

import (
	"context"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

func TestOldestOperationCounts(t *testing.T) {
	var d Detector
	var got []time.Duration
	endFirst := d.Begin()
	got = append(got, d.advance())
	endSecond := d.Begin()
	endThird := d.Begin()
	got = append(got, d.advance())
	for _, end := range []func(){endSecond, endFirst, endThird} {
		end()
		got = append(got, d.advance())
	}
	if want := []time.Duration{Tick, 2 * Tick, 3 * Tick, 3 * Tick, 0}; !slices.Equal(got, want) {
		t.Errorf("the ages are %v, want %v", got, want)
	}
}

func TestPauseCountsAsOneTick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		var d Detector
		defer d.Begin()()
		var got []time.Duration
		d.Run(ctx, func(longest time.Duration) {
			got = append(got, longest)
			time.Sleep(time.Minute)
		})
		if want := []time.Duration{Tick, 2 * Tick}; !slices.Equal(got, want) {
			t.Errorf("the ages are %v, want %v", got, want)
		}
	})
}

func TestProbeRemovesItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		if err := os.WriteFile(dir+"/"+ProbeFile, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*probeEvery)
		defer cancel()
		new(Detector).ProbeDisk(ctx, machine.Machine{}, dir)
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("the directory has %v; error: %v", left, err)
		}
	})
}

func TestStreak(t *testing.T) {
	const slow = 2 * time.Second
	for name, tt := range map[string]struct {
		runs []time.Duration
		want time.Duration
	}{
		"all are slow":     {[]time.Duration{slow, slow, slow}, 3*slow + 2*probeEvery},
		"one hangs":        {[]time.Duration{0, time.Minute}, time.Minute},
		"one is quick":     {[]time.Duration{slow, slow, 0, slow}, slow},
		"it has recovered": {[]time.Duration{time.Minute, 0, 0, 0, 0}, 0},
	} {
		var streak Streak
		var got time.Duration
		for _, run := range tt.runs {
			for age := Tick - probeEvery; age <= run; age += Tick {
				got = streak.Add(max(0, age), slow)
			}
		}
		if got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
