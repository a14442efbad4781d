package clients

import (
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// awaitOutput waits until an operator's command prints a match of the pattern, whatever its exit code.
func awaitOutput(p *cluster.Process, pattern string, args ...string) {
	p.T.Helper()
	p.RetryUntil("printing "+pattern, func(context.Context) error {
		stdout, stderr, _ := p.CLI(args...)
		if !regexp.MustCompile(pattern).MatchString(stdout + stderr) {
			return errors.New(stdout + stderr)
		}
		return nil
	})
}

func queueEnv(p *cluster.Process, token string) []string {
	url := "redis://:" + token + "@" + p.RESPAddr + "/0"
	return []string{"REDIS_URL=" + url, "RQ_REDIS_URL=" + url, "PYTHONPATH=" + programs, "PYTHONDONTWRITEBYTECODE=1"}
}

const celeryWorker = python + " -m celery -A shards_celery worker --pool solo --without-mingle"

// copyToOneShard takes the manual's way back for the namespace jobs, and returns the token of the copy.
func copyToOneShard(p *cluster.Process) string {
	p.T.Helper()
	const token = "the-token-of-the-copy"
	file := filepath.Join(p.T.TempDir(), "jobs.rdb")
	for _, args := range [][]string{
		{"ns", "update", "jobs", "--read-only", "on"},
		{"export", "jobs", "--rdb", file, "--resp-addr", p.RESPAddr},
		{"ns", "create", "jobs-2", "--secret", token},
		{"import", file, "--into", "jobs-2", "--resp-addr", p.RESPAddr},
	} {
		if _, stderr, err := p.CLI(args...); err != nil {
			p.T.Fatalf("%v: %v\n%s", args, err, stderr)
		}
	}
	return token
}

// TestJobQueuesOnShards follows docs/connect.md: the dry run warns of each library, status and INFO show that shards refuse it, and
// a waiting job runs after the way back to one shard.
func TestJobQueuesOnShards(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, q := range []struct {
		tool            string
		probe           []string
		program, worker string
		predicted       string
	}{
		{"sidekiq", []string{"sidekiq", "-V"}, "ruby " + programs + "/shards_sidekiq.rb", "sidekiq -r ./" + programs + "/shards_sidekiq.rb -c 1 -q default -q low", "BRPOP"},
		{"python3-rq", pythonHas("rq"), python + " " + programs + "/shards_rq.py", python + " -m rq.cli worker", "MULTI"},
		{"python3-celery", pythonHas("celery"), python + " " + programs + "/shards_celery.py", celeryWorker, "BRPOP"},
	} {
		t.Run(q.tool, func(t *testing.T) {
			if q.tool != "python3-rq" {
				sizetest.LongOnly(t)
			}
			t.Parallel()
			cluster.NeedProbe(t, q.tool, nil, q.probe...)
			s := cluster.StartServer(t)
			token := s.CreateNamespace("jobs")
			env := queueEnv(s, token)
			first := startWorker(t, env, strings.Fields(q.worker)...)
			runProgram(t, env, strings.Fields(q.program+" push await")...)
			awaitOutput(s, `(?s)exclude search.* `+q.predicted+`[A-Z ]* has keys in several slots: \d+ from 127.0.0.1 \(.*token tok_.*watched without a restart`,
				"ns", "reshard", "jobs", "--shards", "4", "--dry-run")
			first.stop()
			awaitInfo(s, token, "clients", "blocked_clients:0")
			runProgram(t, env, strings.Fields(q.program+" push")...)

			s.Reshard("jobs", 4)
			startWorker(t, env, strings.Fields(q.worker)...)
			awaitInfo(s, token, "errorstats", `errorstat_CROSSSLOT:count=\d+`)
			awaitOutput(s, `don't work on shards.*(BRPOP|EXEC) from 127.0.0.1`, "status")

			newToken := copyToOneShard(s)
			if done, err := s.Do(t.Context(), newToken, "LLEN", "done"); done != int64(0) {
				t.Errorf("jobs that have run on shards: %v, %v", done, err)
			}
			env = queueEnv(s, newToken)
			startWorker(t, env, strings.Fields(q.worker)...)
			runProgram(t, env, strings.Fields(q.program+" await")...)
		})
	}
}

// With a hash tag as its broker's prefix, Celery runs jobs on shards. But a worker that stops can't return the jobs that it holds, because
// Kombu 5.2 leaves the prefix out of WATCH.
func TestCeleryWithHashTagOnShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.NeedProbe(t, "python3-celery", nil, pythonHas("celery")...)
	s := cluster.StartServer(t)
	token := s.CreateNamespace("jobs")
	s.Reshard("jobs", 4)
	env := append(queueEnv(s, token), "PREFIX={celery}")
	w := startWorker(t, env, strings.Fields(celeryWorker)...)
	runProgram(t, env, python, programs+"/shards_celery.py", "push", "await", "later", "result")
	if info := awaitInfo(s, token, "errorstats", ""); strings.Contains(info, "CROSSSLOT") {
		t.Error(info)
	}
	w.stop()
	awaitInfo(s, token, "errorstats", `errorstat_CROSSSLOT:count=\d+`)
}
