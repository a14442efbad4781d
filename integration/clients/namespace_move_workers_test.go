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
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// workersFollowMoves checks that Celery, Sidekiq and asynq workers process every job while their namespace moves.
// They don't use cluster mode, and always connect to group 1, so their sessions are handed off.
func workersFollowMoves(t *testing.T, g *cluster.Group) {
	const name = "moved-queues"
	at := sentinels{resp: []string{g.Nodes[0].RESPAddr}, tenant: &redis.Options{Username: name, Password: g.CreateNamespace(name)}}
	env, life := at.environ(at.resp), cluster.ClientWait+time.Duration(moveCount(t))*cluster.ReadyWait
	loads := []load{asynqLoad(t, asynq.RedisClientOpt{Addr: at.resp[0], Password: at.tenant.Password, ReadTimeout: cluster.ReadyWait})}
	jobs := func(name string, d *dialogue) load { return load{name, func(int) error { return d.ask("job") }} }
	if sizetest.Long(t) && cluster.Has(t, "python3-celery", pythonHas("celery")...) {
		startWorkerFor(t, life, env, python, "-m", "celery", "-A", "move_celery", "worker", "-c", "2", "-l", "info")
		loads = append(loads, jobs("Celery", startDialogue(t, env, python, programs+"/move_celery.py")))
	}
	if sizetest.Long(t) && cluster.Has(t, "sidekiq", "ruby", "-e", "require 'sidekiq'") {
		startWorkerFor(t, life, env, "sidekiq", "-r", "./"+programs+"/sentinel_sidekiq.rb", "-c", "2")
		loads = append(loads, jobs("Sidekiq", startDialogue(t, env, "ruby", programs+"/sentinel_sidekiq.rb")))
	}
	moveUnderLoad(t, g.Meta, name, loads)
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
