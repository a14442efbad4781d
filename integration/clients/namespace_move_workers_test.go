package clients

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestWorkersFollowMoves checks that Celery, Sidekiq and asynq workers process every job while their namespace moves.
// They don't use cluster mode, and always connect to group 1, so their sessions are handed off.
func TestWorkersFollowMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	groups := cluster.StartGroups(t, 1, 1)
	at := sentinels{resp: []string{groups[0].Nodes[0].RESPAddr}, tenant: &redis.Options{Username: "shop", Password: groups[0].CreateNamespace("shop")}}
	env, life := at.environ(at.resp), cluster.ClientWait+time.Duration(*moves)*cluster.ReadyWait
	loads := []load{asynqLoad(t, asynq.RedisClientOpt{Addr: at.resp[0], Password: at.tenant.Password, ReadTimeout: cluster.ReadyWait})}
	jobs := func(name string, d *dialogue) load { return load{name, func(int) error { return d.ask("job") }} }
	if cluster.Has(t, "python3-celery", pythonHas("celery")...) {
		startWorkerFor(t, life, env, python, "-m", "celery", "-A", "move_celery", "worker", "-c", "2", "-l", "info")
		loads = append(loads, jobs("Celery", startDialogue(t, env, python, programs+"/move_celery.py")))
	}
	if cluster.Has(t, "sidekiq", "ruby", "-e", "require 'sidekiq'") {
		startWorkerFor(t, life, env, "sidekiq", "-r", "./"+programs+"/sentinel_sidekiq.rb", "-c", "2")
		loads = append(loads, jobs("Sidekiq", startDialogue(t, env, "ruby", programs+"/sentinel_sidekiq.rb")))
	}
	moveUnderLoad(t, groups[0].Meta, loads)
}

// asynqLoad starts an asynq worker. Each operation enqueues a task and waits until the worker has run it.
func asynqLoad(t *testing.T, opt asynq.RedisConnOpt) load {
	t.Helper()
	ran := make(chan string, 100)
	server := asynq.NewServer(opt, asynq.Config{Concurrency: 2, LogLevel: asynq.ErrorLevel, TaskCheckInterval: 5 * time.Millisecond})
	cluster.Must(t, server.Start(asynq.HandlerFunc(func(_ context.Context, task *asynq.Task) error {
		ran <- string(task.Payload())
		return nil
	})))
	t.Cleanup(server.Shutdown)
	producer := asynq.NewClient(opt)
	t.Cleanup(func() { _ = producer.Close() })
	return load{"asynq", func(n int) error {
		if _, err := producer.Enqueue(asynq.NewTask("job", []byte(strconv.Itoa(n)))); err != nil {
			return err
		}
		select {
		case got := <-ran:
			if got != strconv.Itoa(n) {
				return fmt.Errorf("the worker ran task %s", got)
			}
			return nil
		case <-time.After(cluster.ReadyWait):
			return fmt.Errorf("the task has not run after %v", cluster.ReadyWait)
		}
	}}
}
