package exectime

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Two jobs with endless work ask for turns every 100 ms, and each of their steps takes 1 ms.
func TestPaceOfJobs(t *testing.T) {
	const length = 100 * time.Second
	for _, c := range []struct {
		name     string
		prepare  func(m *Meter)
		jobs     []work.Job
		wantEach float64 // The part of the time that each job gets.
	}{
		{"no limit", func(*Meter) {}, []work.Job{work.Sweep}, 1},
		{"an idle namespace uses its whole limit", func(m *Meter) { m.SetLimit(100) }, []work.Job{work.Sweep}, 0.1},
		{"in debt, each job gets a quarter of the limit", func(m *Meter) {
			m.SetLimit(100)
			m.Add(time.Hour, 0)
		}, []work.Job{work.Sweep, work.Index}, 0.025},
		{"without a free turn, a job gets a quarter of a processor", func(m *Meter) {
			m.share.turnsMax.Store(1)
			m.share.pauseUntil = length
		}, []work.Job{work.Evict}, 0.25},
	} {
		t.Run(c.name, func(t *testing.T) {
			var now time.Duration
			m := &Meter{Counters: new(stats.Namespace), Clock: func() time.Duration { return now }, Processors: 2}
			c.prepare(m)
			beganInDebt := m.Admit(nil) == InDebt
			var used [work.Jobs]time.Duration
			for now < length {
				before := now
				for _, job := range c.jobs {
					if end, admitted := m.BeginStep(job); admitted {
						now += time.Millisecond
						used[job] += time.Millisecond
						m.AddStep(job, time.Millisecond, now)
						end()
					}
				}
				if !beganInDebt && m.Admit(nil) != Admitted {
					t.Fatalf("the jobs delay a command after %v", now)
				}
				if now == before {
					now += 100 * time.Millisecond
				}
			}
			for _, job := range c.jobs {
				if got := float64(used[job]) / float64(length); got < 0.95*c.wantEach || got > 1.05*c.wantEach {
					t.Errorf("job %d gets %.4f of the time, want %v", job, got, c.wantEach)
				}
			}
		})
	}
}

func TestLongStepDelaysJobBriefly(t *testing.T) {
	var now time.Duration
	m := &Meter{Counters: new(stats.Namespace), Clock: func() time.Duration { return now }, Processors: 2}
	m.SetLimit(1)
	m.Add(time.Hour, now)
	end, _ := m.BeginStep(work.Sweep)
	now += time.Minute
	m.AddStep(work.Sweep, time.Minute, now)
	end()
	if _, admitted := m.BeginStep(work.Sweep); admitted {
		t.Error("the next step follows at once")
	}
	now += stepDelayMax
	if _, admitted := m.BeginStep(work.Sweep); !admitted {
		t.Errorf("there is no step after %v", stepDelayMax)
	}
}

// A step that has waited for other namespaces' commits is followed by a pause for its own work only.
func TestWaitsOfAStepDontDelayTheJob(t *testing.T) {
	var now time.Duration
	m := &Meter{Counters: new(stats.Namespace), Clock: func() time.Duration { return now }, Processors: 2}
	m.SetLimit(100)
	m.Add(time.Hour, now)
	for step := range 10 {
		end, admitted := m.BeginStep(work.Sweep)
		if !admitted {
			t.Fatalf("step %d is delayed", step)
		}
		now += 100 * time.Millisecond
		m.AddStep(work.Sweep, time.Millisecond, now)
		end()
	}
}
