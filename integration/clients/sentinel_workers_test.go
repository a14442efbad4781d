package clients

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// workersFollowPrimary checks that Celery and Sidekiq workers keep processing jobs while the primary changes. With
// -sentinel.failovers it also runs RQ.
func workersFollowPrimary(t *testing.T, g *cluster.Group, at sentinels) {
	sizetest.LongOnly(t)
	env := at.environ(at.resp)
	life := cluster.ClientWait + time.Duration(max(*sentinelFailovers, 3))*cluster.ReadyWait
	var asks []*dialogue
	if cluster.Has(t, "python3-celery", pythonHas("celery")...) {
		startWorkerFor(t, life, env, python, "-m", "celery", "-A", "sentinel_celery", "worker", "-c", "2", "-l", "info")
		asks = append(asks, startDialogue(t, env, python, programs+"/sentinel_celery.py"))
	}
	if cluster.Has(t, "sidekiq", "ruby", "-e", "require 'sidekiq'") {
		startWorkerFor(t, life, env, "sidekiq", "-r", "./"+programs+"/sentinel_sidekiq.rb", "-c", "2")
		asks = append(asks, startDialogue(t, env, "ruby", programs+"/sentinel_sidekiq.rb"))
	}
	if *sentinelFailovers > 0 && cluster.Has(t, "python3-rq", pythonHas("rq")...) {
		startWorkerFor(t, life, env, "rq", "worker", "-c", "sentinel_rq")
		asks = append(asks, startDialogue(t, env, python, programs+"/sentinel_rq.py"))
	}
	for round := range primaries(g) {
		for i, d := range asks {
			began := time.Now()
			if err := d.ask("job"); err != nil {
				t.Fatalf("round %d, program %d: %v", round, i, err)
			}
			t.Logf("round %d, program %d: a job was done after %v", round, i, time.Since(began).Round(time.Millisecond))
		}
	}
}
