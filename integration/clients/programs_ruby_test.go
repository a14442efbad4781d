package clients

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestProgramsRuby has two workers of Sidekiq share jobs, with retries and schedules.
func TestProgramsRuby(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "sidekiq")
	t.Parallel()
	s := cluster.StartServer(t)
	env := tenant(s, "sidekiq")
	var workers []*worker
	for range 2 {
		workers = append(workers, startWorker(t, env, "sidekiq", "-r", "./"+programs+"/sidekiq_jobs.rb", "-c", "2"))
	}
	runProgram(t, env, "ruby", programs+"/sidekiq_jobs.rb")
	for _, w := range workers {
		w.stop()
	}
}
