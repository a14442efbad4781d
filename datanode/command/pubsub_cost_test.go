package command_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// costlyChannel is a name that takes long to match against the patterns of subscribeToCostlyTopics.
const costlyChannel = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"

// subscribeToCostlyTopics gives namespace A so many patterns and channels that matching them yields the processor.
func subscribeToCostlyTopics(t *testing.T, b *commandtest.Bench) {
	patterns, channels := exectest.Line("PSUBSCRIBE"), exectest.Line("SUBSCRIBE")
	for i := range 1000 {
		patterns = append(patterns, fmt.Sprint("*aaaab", i))
		channels = append(channels, fmt.Sprint(strings.Repeat(costlyChannel, 4), i))
	}
	b.Pipeline(t, b.Session(t, commandtest.AReadSecret), patterns, channels)
}

// costlyPubSub are the requests whose cost depends on the subscriptions. Each connection replaces KEY by a key of its own.
var costlyPubSub = map[string]string{
	"PUBLISH":          "PUBLISH " + costlyChannel + " m",
	"MPUBLISH":         "MPUBLISH " + costlyChannel + " m n",
	"transaction":      "MULTI|PUBLISH " + costlyChannel + " m|EXEC",
	"script":           "EVAL return(redis.call('PUBLISH',ARGV[1],'m')) 1 KEY " + costlyChannel,
	"keyspace event":   "SET KEY v",
	"channels":         "PUBSUB CHANNELS *aaaab",
	"channels in Lua":  "EVAL return(redis.call('PUBSUB','CHANNELS','*aaaab')) 1 KEY",
	"channels in EXEC": "MULTI|PUBSUB CHANNELS *aaaab|EXEC",
}

// Under a limit of one processor, two connections never match at the same time, and all of that time is charged once.
func TestCostlyPubSubTakesTurns(t *testing.T) {
	for name, request := range costlyPubSub {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.New(t)
				exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {
					a.NotifyEvents = "K$"
					a.Limits = &atollpb.Limits{ExecutionMsPerSecond: exectest.HardLimit(1000)}
				})
				checkTurns(t, b, request)
			})
		})
	}
}

// A batch over several shards keeps its turn until the last of them has published its events.
func TestCostlyEventsOfShardsTakeTurns(t *testing.T) {
	for _, request := range []string{"SET {a}# v|SET {b}KEY v", "SET {b}# v|SET {a}KEY v"} {
		bubbletest.Run(t, func(t *testing.T) {
			b := commandtest.New(t)
			b.InstallShards(t, func(a *atollpb.Namespace) {
				a.NotifyEvents = "K$"
				a.Limits = &atollpb.Limits{ExecutionMsPerSecond: exectest.HardLimit(1000)}
			}, 1, 1, 1, 1)
			checkTurns(t, b, request)
		})
	}
}

// checkTurns sends a request on two connections at once. Each replaces KEY by a costly key of its own, and # by its number.
func checkTurns(t *testing.T, b *commandtest.Bench, request string) {
	subscribeToCostlyTopics(t, b)
	var running, yields, overlaps atomic.Int64
	b.Executor.SetYield(func() {
		yields.Add(1)
		if running.Add(1) > 1 {
			overlaps.Add(1)
		}
		time.Sleep(time.Millisecond)
		running.Add(-1)
	})
	var clients sync.WaitGroup
	for i := range 2 {
		s := b.Session(t, commandtest.AWriteSecret)
		own := strings.NewReplacer("KEY", fmt.Sprint(costlyChannel, i), "#", fmt.Sprint(i)).Replace(request)
		clients.Go(func() { b.Pipeline(t, s, exectest.Words(strings.Split(own, "|")...)...) })
	}
	clients.Wait()
	charged := exectest.NamespaceFigure(t, b, "namespace_execution_usec")
	if yields.Load() == 0 || overlaps.Load() > 0 || charged != 1000*int(yields.Load()) {
		t.Errorf("%d of %d steps of 1 ms have overlapped, and %d µs are charged", overlaps.Load(), yields.Load(), charged)
	}
}

// A write whose keyspace event is costly leaves the event loop, and one whose event is cheap stays there.
func TestCostlyEventsLeaveTheEventLoop(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "KE$")
	exectest.ListenToEvents(t, b, commandtest.AReadSecret)
	if !answersSetInLoop(t, b, costlyChannel, nil) {
		t.Error("a cheap event has left the event loop")
	}
	subscribeToCostlyTopics(t, b)
	if answersSetInLoop(t, b, costlyChannel, nil) {
		t.Error("a costly event was published on the event loop")
	}
}

// answersSetInLoop reports whether an event loop answers a SET of the key. onWait is that of Batcher.Execute.
func answersSetInLoop(t *testing.T, b *commandtest.Bench, key string, onWait func()) (answered bool) {
	batcher := b.Executor.NewBatcher()
	s := b.Session(t, commandtest.AWriteSecret)
	if !batcher.Begin() || !added(batcher, s, pipelineOf("SET "+key+" v")) {
		t.Fatal("SET doesn't join a batch")
	}
	defer batcher.End()
	batcher.Execute(new(command.BatchScratch), onWait, func(r command.BatchResult) { answered = r.Replies[0] == 1 })
	return answered
}

// The subscribers of a pattern make only those events costly that match it.
func TestOnlyMatchingPatternsMakeEventsCostly(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "KE$")
	for range 2000 {
		b.Do(t, b.Session(t, commandtest.AReadSecret), "PSUBSCRIBE", "__keyspace@*__:heard*")
	}
	if !answersSetInLoop(t, b, "other", nil) {
		t.Error("an event without receivers has left the event loop")
	}
	if answersSetInLoop(t, b, "heard", nil) {
		t.Error("an event with many receivers was published on the event loop")
	}
}

// A new subscription that waits for a long match blocks the hub. A write tells its event loop before it waits too.
func TestEventsAnnounceTheWaitForTheHub(t *testing.T) {
	b := commandtest.New(t)
	exectest.EnableEvents(t, b, "K$")
	subscribeToCostlyTopics(t, b)
	publisher, subscriber := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret)
	matching, announced := make(chan struct{}), make(chan struct{})
	b.Executor.SetYield(sync.OnceFunc(func() {
		close(matching)
		<-announced
	}))
	var clients sync.WaitGroup
	defer clients.Wait()
	clients.Go(func() { b.Do(t, publisher, "PUBLISH", costlyChannel, "m") })
	<-matching
	clients.Go(func() { b.Do(t, subscriber, "SUBSCRIBE", "new") })
	for !b.Executor.HubIsBusy(commandtest.AID) {
		runtime.Gosched()
	}
	answersSetInLoop(t, b, "k", sync.OnceFunc(func() { close(announced) })) // Without the announcement, it never returns.
}

// Costly messages from another node don't hold up the stream that all namespaces share. They stay in order, and wait for the limit.
func TestCostlyRelayedMessagesDelayOnlyTheirNamespace(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		ctx, cancel := context.WithCancel(t.Context())
		var queue sync.WaitGroup
		defer queue.Wait()
		defer cancel()
		queue.Go(func() { b.Executor.RunPublishQueue(ctx) })
		exectest.LimitExecution(t, b, 100)
		subscribeToCostlyTopics(t, b)
		own, neighbour := b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
		b.Do(t, own, "SUBSCRIBE", costlyChannel, "c")
		b.Do(t, neighbour, "SUBSCRIBE", "c")
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$-1") // This gives the meter its limit.
		b.Executor.SetYield(func() { time.Sleep(time.Second) })
		receive := func(namespace uint64, channel, payload string) {
			b.Executor.PublishLocally(&command.Message{Namespace: namespace, Channel: []byte(channel), Payload: []byte(payload), Relayed: true})
		}
		began := time.Now()
		receive(commandtest.AID, costlyChannel, "first")
		receive(commandtest.AID, "c", "second")
		receive(commandtest.BID, "c", "theirs")
		if got := exectest.Pushed(neighbour); !strings.Contains(got, "theirs") || time.Since(began) > 0 {
			t.Errorf("the neighbour has got %q after %v", got, time.Since(began))
		}
		time.Sleep(8 * time.Second)
		if got := exectest.Pushed(own); !strings.Contains(got, "first") || strings.Contains(got, "second") {
			t.Errorf("in debt, the subscriber has got %q", got)
		}
		time.Sleep(time.Minute)
		if got := exectest.Pushed(own); !strings.Contains(got, "second") {
			t.Errorf("after the debt, the subscriber has got %q", got)
		}
	})
}

// The namespace's commands keep it in debt for ten seconds at a time. One wait then pays for many messages, but not for all.
func TestRelayedMessagesGoOnAfterAWait(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		ctx, cancel := context.WithCancel(t.Context())
		var queue sync.WaitGroup
		defer queue.Wait()
		defer cancel()
		queue.Go(func() { b.Executor.RunPublishQueue(ctx) })
		exectest.LimitExecution(t, b, 100)
		subscribeToCostlyTopics(t, b)
		own := b.Session(t, commandtest.AReadSecret)
		b.Do(t, own, "SUBSCRIBE", costlyChannel)
		b.Executor.SetYield(func() { time.Sleep(time.Millisecond) })
		exectest.StayInDebt(t, b)
		const messages = 200
		for range messages {
			b.Executor.PublishLocally(&command.Message{Namespace: commandtest.AID, Channel: []byte(costlyChannel), Payload: []byte("text"), Relayed: true})
		}
		time.Sleep(15 * time.Second)
		if got := strings.Count(exectest.Pushed(own), "text"); got < 10 || got == messages {
			t.Errorf("after one wait, the subscriber has got %d of %d messages", got, messages)
		}
	})
}
