package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// useAsynq runs tasks of every kind on two asynq workers. asynq does everything with scripts, including its statistics.
func useAsynq(t *testing.T, o *redis.Options) {
	opt := asynq.RedisClientOpt{Addr: o.Addr, Username: o.Username, Password: o.Password, DB: 1, ReadTimeout: o.ReadTimeout}
	q := &queue{t: t, Client: asynq.NewClient(opt), Inspector: asynq.NewInspector(opt), told: make(chan string, 1000)}
	defer q.Client.Close()
	defer q.Inspector.Close()
	for range 2 {
		s := asynq.NewServer(opt, asynq.Config{
			Concurrency: 4, Queues: map[string]int{"default": 2, "bulk": 1}, LogLevel: asynq.ErrorLevel,
			TaskCheckInterval: 50 * time.Millisecond, DelayedTaskCheckInterval: 50 * time.Millisecond,
			RetryDelayFunc:   func(int, error, *asynq.Task) time.Duration { return 0 },
			GroupGracePeriod: time.Hour, GroupMaxSize: 3, GroupAggregator: asynq.GroupAggregatorFunc(join),
		})
		if err := s.Start(asynq.HandlerFunc(q.handle)); err != nil {
			t.Fatal(err)
		}
		defer s.Shutdown()
	}
	q.bulk()
	q.failures()
	q.later()
	q.refusals()

	if err := q.DeleteQueue("bulk", true); err != nil {
		t.Error(err)
	}
	if names, err := q.Queues(); err != nil || !slices.Equal(names, []string{"default"}) {
		t.Errorf("queues %v, %v", names, err)
	}
}

type queue struct {
	t *testing.T
	*asynq.Client
	*asynq.Inspector
	told chan string // Tasks report their progress here.
}

// handle executes a task.
func (q *queue) handle(ctx context.Context, task *asynq.Task) error {
	payload := string(task.Payload())
	switch task.Type() {
	case "double":
		n, err := strconv.Atoi(payload)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprint(task.ResultWriter(), 2*n); err != nil {
			return err
		}
	case "third":
		if tried, _ := asynq.GetRetryCount(ctx); tried < 2 {
			return errors.New("on purpose")
		}
	case "broken":
		q.told <- payload
		return errors.New("for good")
	case "endless":
		q.told <- "begun"
		<-ctx.Done()
		q.told <- payload
		return ctx.Err()
	}
	q.told <- payload
	return nil
}

// join aggregates a group's tasks into one.
func join(group string, tasks []*asynq.Task) *asynq.Task {
	var parts []string
	for _, task := range tasks {
		parts = append(parts, string(task.Payload()))
	}
	slices.Sort(parts)
	return asynq.NewTask("joined", []byte(group+" of "+strings.Join(parts, ", ")))
}

func (q *queue) add(kind, payload string, opts ...asynq.Option) string {
	q.t.Helper()
	info, err := q.Enqueue(asynq.NewTask(kind, []byte(payload)), opts...)
	if err != nil {
		q.t.Fatalf("enqueue %s: %v", kind, err)
	}
	return info.ID
}

// want waits until the tasks have reported all the given texts, in any order.
func (q *queue) want(all ...string) {
	q.t.Helper()
	var got []string
	for range all {
		select {
		case s := <-q.told:
			got = append(got, s)
		case <-time.After(cluster.ClientWait):
			q.t.Fatalf("tasks told %q, and then nothing; want %q", got, all)
		}
	}
	slices.Sort(got)
	slices.Sort(all)
	if !slices.Equal(got, all) {
		q.t.Fatalf("tasks told %q, want %q", got, all)
	}
}

// until waits until a task has the given state, which is recorded only after its handler has returned.
func (q *queue) until(id string, state asynq.TaskState) *asynq.TaskInfo {
	q.t.Helper()
	for deadline := time.Now().Add(cluster.ClientWait); ; time.Sleep(cluster.PollEvery) {
		info, err := q.GetTaskInfo("default", id)
		if err == nil && info.State == state {
			return info
		}
		if time.Now().After(deadline) {
			q.t.Fatalf("task %s is never %v: %+v, %v", id, state, info, err)
		}
	}
}

func (q *queue) bulk() {
	var all []string
	for i := range 100 {
		all = append(all, fmt.Sprint(i))
		q.add("double", all[i], asynq.Queue("bulk"), asynq.Retention(time.Hour))
	}
	q.want(all...)
	id := q.add("double", "21", asynq.Retention(time.Hour))
	q.want("21")
	if info := q.until(id, asynq.TaskStateCompleted); string(info.Result) != "42" {
		q.t.Errorf("the result is %q", info.Result)
	}
	cluster.WaitFor(q.t, func() bool { // A task reports before its worker counts it as done.
		active, err := q.ListActiveTasks("bulk")
		return err == nil && len(active) == 0
	})
	info, err := q.GetQueueInfo("bulk")
	if err != nil || info.Processed != 100 || info.Failed != 0 || info.MemoryUsage <= 0 {
		q.t.Errorf("the queue has %+v, %v", info, err)
	}
}

// failures runs tasks that fail twice, that fail permanently, and that are cancelled.
func (q *queue) failures() {
	q.add("third", "the third time")
	q.want("the third time")

	id := q.add("broken", "tried", asynq.MaxRetry(2))
	q.want("tried", "tried", "tried")
	if info := q.until(id, asynq.TaskStateArchived); info.LastErr != "for good" || info.Retried != 2 {
		q.t.Errorf("a broken task: %+v", info)
	}
	if err := q.RunTask("default", id); err != nil {
		q.t.Error(err)
	}
	q.want("tried")

	id = q.add("endless", "cancelled", asynq.MaxRetry(0))
	q.want("begun")
	// A cancellation is a Pub/Sub message, and the worker may not have subscribed yet.
	for cancelled := false; !cancelled; {
		if err := q.CancelProcessing(id); err != nil {
			q.t.Fatal(err)
		}
		select {
		case s := <-q.told:
			if s != "cancelled" {
				q.t.Fatalf("a cancelled task told %q", s)
			}
			cancelled = true
		case <-time.After(100 * time.Millisecond):
		}
	}
	q.until(id, asynq.TaskStateArchived)
}

// later runs tasks that wait for their scheduled time, for their group, and for a paused queue.
func (q *queue) later() {
	q.add("plain", "scheduled", asynq.ProcessIn(time.Second))
	for _, part := range []string{"a", "b", "c"} {
		q.add("part", part, asynq.Group("letters"))
	}
	q.want("scheduled", "letters of a, b, c")

	if err := q.PauseQueue("default"); err != nil {
		q.t.Fatal(err)
	}
	id := q.add("plain", "paused")
	if info, err := q.GetTaskInfo("default", id); err != nil || info.State != asynq.TaskStatePending {
		q.t.Errorf("a task of a paused queue: %+v, %v", info, err)
	}
	if err := q.UnpauseQueue("default"); err != nil {
		q.t.Fatal(err)
	}
	q.want("paused")
}

// refusals enqueues the same task twice.
func (q *queue) refusals() {
	task := asynq.NewTask("plain", []byte("once"))
	for i, opt := range []asynq.Option{asynq.Unique(time.Hour), asynq.TaskID("one")} {
		var errs [2]error
		for n := range errs {
			_, errs[n] = q.Enqueue(task, opt, asynq.ProcessIn(time.Hour))
		}
		if want := []error{asynq.ErrDuplicateTask, asynq.ErrTaskIDConflict}[i]; errs[0] != nil || !errors.Is(errs[1], want) {
			q.t.Errorf("the same task twice: %v, want %v at last", errs, want)
		}
	}
	if n, err := q.RunAllScheduledTasks("default"); err != nil || n != 2 {
		q.t.Errorf("%d scheduled tasks were run, %v", n, err)
	}
	q.want("once", "once")
}
