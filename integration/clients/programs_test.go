package clients

import (
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// pythonHas and phpRuns are probes for libraries.
func pythonHas(module string) []string {
	return []string{python, "-c", "import importlib.util; assert importlib.util.find_spec('" + module + "')"}
}

func phpRuns(code string) []string {
	return []string{"php", "-r", code}
}

// TestPrograms runs Python, PHP and Ruby libraries that rely on EVAL, all at once, each in its own namespace. Those that need
// no transaction and wait for no data may also run against a replica.
func TestPrograms(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	s := cluster.StartServer(t)
	replica := s.StartDataNode()
	replica.WaitReady()
	for _, p := range []struct {
		name, run string
		needs     string
		probe     []string
		nodes     []*cluster.Process
	}{
		{"chat", "chat.py", "python3-channels-redis", pythonHas("channels_redis"), []*cluster.Process{s}},
		{"django-cache", "django_cache.py", "python3-django-redis", pythonHas("django_redis"), []*cluster.Process{s}},
		{"laravel", "laravel.php", "php-illuminate-queue", phpRuns("require 'Illuminate/Queue/autoload.php';"), []*cluster.Process{s}},
		{"locks", "locks.py", "python3-redis", pythonHas("redis"), []*cluster.Process{s, replica}},
		{"orm-cache", "orm_cache.py", "python3-django-cacheops", pythonHas("cacheops"), []*cluster.Process{s}},
		{"rate-limits", "rate_limits.py", "python3-flask-limiter", pythonHas("flask_limiter"), []*cluster.Process{s, replica}},
		{"sessions", "sessions.php", "php-redis", phpRuns("new Redis;"), []*cluster.Process{s, replica}},
	} {
		for _, node := range p.nodes {
			name := p.name + "-" + node.Kind
			t.Run(name, func(t *testing.T) {
				if node == replica && p.name != "locks" {
					sizetest.LongOnly(t)
				}
				cluster.NeedProbe(t, p.needs, nil, p.probe...)
				t.Parallel()
				runProgram(t, tenant(node, name), p.probe[0], programs+"/"+p.run)
			})
		}
	}
	t.Run("celery", func(t *testing.T) {
		cluster.NeedProbe(t, "python3-celery", nil, pythonHas("celery")...)
		t.Parallel()
		env := tenant(s, "celery")
		client(t, "", env, python, "-c", "import celery_tasks; celery_tasks.die()")
		celery := []string{python, "-m", "celery", "-A", "celery_tasks"}
		w := startWorker(t, env, append(celery, "worker", "-c", "2", "-l", "info")...)
		runProgram(t, env, python, programs+"/celery_tasks.py")
		// The schedule starts last, because on a slow machine its tasks would pile up in front of the others.
		beat := startWorker(t, env, append(celery, "beat", "--pidfile=", "--schedule", filepath.Join(t.TempDir(), "schedule"))...)
		runProgram(t, env, python, "-c", "import celery_tasks; celery_tasks.await_ticks()")
		beat.kill() // After SIGTERM, it sometimes fails in closing its own schedule file.
		w.stop()
	})
	t.Run("rq", func(t *testing.T) {
		cluster.NeedProbe(t, "python3-rq", nil, pythonHas("rq")...)
		t.Parallel()
		env := tenant(s, "rq")
		client(t, "", env, python, "-c", "import rq_jobs; rq_jobs.empty(); rq_jobs.enqueue()")
		startWorker(t, env, python, "-c", "from rq.cli import main; main()", "worker", "--burst", "--with-scheduler").wait()
		client(t, "", env, python, "-c", "import rq_jobs; rq_jobs.results()")
	})
	t.Run("sidekiq", func(t *testing.T) { useSidekiq(t, s) })
}

// useSidekiq has two workers share jobs, with retries and schedules.
func useSidekiq(t *testing.T, s *cluster.Process) {
	cluster.NeedProgram(t, "sidekiq")
	t.Parallel()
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
