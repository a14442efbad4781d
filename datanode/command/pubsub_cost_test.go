package command_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// costlyChannel is a name that takes long to match against the patterns of subscribeToCostlyTopics.
const costlyChannel = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"

// subscribeToCostlyTopics gives namespace A so many patterns and channels that matching them yields the processor.
func subscribeToCostlyTopics(t *testing.T, b *commandtest.Bench) {
	patterns, channels := line("PSUBSCRIBE"), line("SUBSCRIBE")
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
				settle(t, b, func(a *atollpb.Namespace) {
					a.NotifyEvents = "K$"
					a.Limits = &atollpb.Limits{ExecutionMsPerSecond: hard(1000)}
				})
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
					lines := words(strings.Split(strings.ReplaceAll(request, "KEY", fmt.Sprint(costlyChannel, i)), "|")...)
					clients.Go(func() { b.Pipeline(t, s, lines...) })
				}
				clients.Wait()
				charged := namespaceFigure(t, b, "namespace_execution_usec")
				if yields.Load() == 0 || overlaps.Load() > 0 || charged != 1000*int(yields.Load()) {
					t.Errorf("%d of %d steps of 1 ms have overlapped, and %d µs are charged", overlaps.Load(), yields.Load(), charged)
				}
			})
		})
	}
}

// A write whose keyspace event is costly leaves the event loop, and one whose event is cheap stays there.
func TestCostlyEventsLeaveTheEventLoop(t *testing.T) {
	b := commandtest.New(t)
	notify(t, b, "KE$")
	s := b.Session(t, commandtest.AWriteSecret)
	answeredInLoop := func() (answered bool) {
		batcher := b.Executor.NewBatcher()
		if !batcher.Begin() || !added(batcher, s, pipelineOf("SET "+costlyChannel+" v")) {
			t.Fatal("SET doesn't join a batch")
		}
		batcher.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { answered = r.Replies[0] == 1 })
		batcher.End()
		s.Out.Reset(0)
		return answered
	}
	listener(t, b, commandtest.AReadSecret)
	if !answeredInLoop() {
		t.Error("a cheap event has left the event loop")
	}
	subscribeToCostlyTopics(t, b)
	if answeredInLoop() {
		t.Error("a costly event was published on the event loop")
	}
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
		limitExecution(t, b, 100)
		subscribeToCostlyTopics(t, b)
		own, neighbour := b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
		b.Do(t, own, "SUBSCRIBE", costlyChannel, "c")
		b.Do(t, neighbour, "SUBSCRIBE", "c")
		expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$-1") // This gives the meter its limit.
		b.Executor.SetYield(func() { time.Sleep(time.Second) })
		receive := func(namespace uint64, channel, payload string) {
			b.Executor.PublishLocally(&command.Message{Namespace: namespace, Channel: []byte(channel), Payload: []byte(payload), Relayed: true})
		}
		began := time.Now()
		receive(commandtest.AID, costlyChannel, "first")
		receive(commandtest.AID, "c", "second")
		receive(commandtest.BID, "c", "theirs")
		if got := pushed(neighbour); !strings.Contains(got, "theirs") || time.Since(began) > 0 {
			t.Errorf("the neighbour has got %q after %v", got, time.Since(began))
		}
		time.Sleep(8 * time.Second)
		if got := pushed(own); !strings.Contains(got, "first") || strings.Contains(got, "second") {
			t.Errorf("in debt, the subscriber has got %q", got)
		}
		time.Sleep(time.Minute)
		if got := pushed(own); !strings.Contains(got, "second") {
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
		limitExecution(t, b, 100)
		subscribeToCostlyTopics(t, b)
		own := b.Session(t, commandtest.AReadSecret)
		b.Do(t, own, "SUBSCRIBE", costlyChannel)
		b.Executor.SetYield(func() { time.Sleep(time.Millisecond) })
		stayInDebt(t, b)
		const messages = 200
		for range messages {
			b.Executor.PublishLocally(&command.Message{Namespace: commandtest.AID, Channel: []byte(costlyChannel), Payload: []byte("text"), Relayed: true})
		}
		time.Sleep(15 * time.Second)
		if got := strings.Count(pushed(own), "text"); got < 10 || got == messages {
			t.Errorf("after one wait, the subscriber has got %d of %d messages", got, messages)
		}
	})
}
