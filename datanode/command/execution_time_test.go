package command_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// heavyNode is a node with the commands HEAVY and HEAVYSET, which read or write a key, and take some milliseconds of the fake clock.
type heavyNode struct {
	*commandtest.Bench
	running, mostRunning atomic.Int64
}

func newHeavyNode(t *testing.T) *heavyNode {
	n := new(heavyNode)
	spec := func(name string, flags family.Flags, keys string) family.Spec {
		return family.Spec{Name: name, Arity: 3, Flags: flags, Keys: family.At(keys), Scope: family.ScopeTenant, Group: "string", Since: "none", Summary: "Takes long.", Run: func(c *family.Ctx) {
			ms, _ := strconv.Atoi(string(c.Args[2]))
			store.WorkBudget(c.Tx).Require(time.Duration(ms) * time.Millisecond)
			if now := n.running.Add(1); now > n.mostRunning.Load() {
				n.mostRunning.Store(now)
			}
			time.Sleep(time.Duration(ms) * time.Millisecond)
			n.running.Add(-1)
			c.Out.OK()
		}}
	}
	specs := append(command.All(), spec("heavy", family.FlagReadOnly, "1 RO access"), spec("heavyset", family.FlagWrite, "1 RW update"))
	n.Bench = commandtest.NewWith(t, specs, command.Limits{ForwardWrites: true})
	return n
}

// replicaOf returns a node that forwards its writes to n.
func replicaOf(t *testing.T, n *heavyNode) *heavyNode {
	replica, f := newHeavyNode(t), command.NewForwarder(n.Executor)
	replica.Node.SetReplica(true)
	replica.Node.OnForwardContext = func(ctx context.Context, from command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
		from.MinRevision = 0
		for _, args := range calls {
			r, release := f.ExecuteChargingReply(ctx, from, args)
			if release(); ctx.Err() != nil {
				return ctx.Err()
			}
			reply(r)
		}
		return nil
	}
	replica.Node.OnVisit = func(from command.ForwardOrigin) command.PrimarySession {
		return &commandtest.LocalPrimarySession{From: from, Guest: n.Executor.OpenForwardedSession()}
	}
	return replica
}

// heavyForms are the ways to send a command of 343 ms.
var heavyForms = map[string][][]string{
	"read":        exectest.Words("HEAVY k 343"),
	"write":       exectest.Words("HEAVYSET k 343"),
	"transaction": exectest.Words("MULTI", "HEAVYSET k 343", "EXEC"),
	"script":      {{"EVAL", "redis.call('SET', KEYS[1], 'v') return redis.call('HEAVYSET', KEYS[1], 343)", "1", "k"}},
}

func TestExecutionTimeCountsOnceWhereTheWorkIsDone(t *testing.T) {
	for name, lines := range heavyForms {
		for _, forwarded := range []bool{false, true} {
			bubbletest.Run(t, func(t *testing.T) {
				primary := newHeavyNode(t)
				replica, entry, want := replicaOf(t, primary), primary, [2]int{343_000, 0}
				if forwarded {
					if entry = replica; name == "read" {
						want = [2]int{0, 343_000}
					}
				}
				reply := entry.Pipeline(t, entry.Session(t, commandtest.AWriteSecret), lines...)
				got := [2]int{exectest.NamespaceFigure(t, primary.Bench, "namespace_execution_usec"), exectest.NamespaceFigure(t, replica.Bench, "namespace_execution_usec")}
				if got != want || !strings.HasSuffix(reply, "+OK\r\n") {
					t.Errorf("%s, forwarded %t: the reply is %q, and the primary and the replica count %v µs, want %v", name, forwarded, reply, got, want)
				}
			})
		}
	}
}

func TestWaitsAreNoExecutionTime(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newHeavyNode(t)
		s := n.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, n.Bench, s, "BLPOP l 5", "*-1", "WAIT 1 5000", ":0", "CLIENT PAUSE 5000 WRITE", "+OK", "SET k v", "+OK")
		if got := runForAPI(t.Context(), n.Bench, commandtest.AID, false, "HEAVY k 7", func() {}); !strings.Contains(got, "OK") {
			t.Error(got)
		}
		if got := exectest.NamespaceFigure(t, n.Bench, "namespace_execution_usec"); got != 7000 {
			t.Errorf("%d µs of execution time, want only those of the API's command", got)
		}
		if got := exectest.NamespaceFigure(t, n.Bench, "namespace_logged_bytes"); got < 2 || got > 100 {
			t.Errorf("a short SET has logged %d bytes", got)
		}
	})
}

// Sixteen connections send pipelines of heavy requests. They run one at a time, each after the debt of the one before is paid.
func TestExecutionLimit(t *testing.T) {
	const connections, depth = 16, 3
	for name, lines := range heavyForms {
		for _, forwarded := range []bool{false, true} {
			bubbletest.Run(t, func(t *testing.T) {
				primary := newHeavyNode(t)
				entry := primary
				if forwarded && name != "read" {
					entry = replicaOf(t, primary)
					exectest.LimitExecution(t, entry.Bench, 100)
				}
				exectest.LimitExecution(t, primary.Bench, 100)
				var pipeline [][]string
				for range depth {
					pipeline = append(pipeline, lines...)
				}
				var clients sync.WaitGroup
				began := time.Now()
				for range connections {
					s := entry.Session(t, commandtest.AWriteSecret)
					clients.Go(func() {
						if got := entry.Pipeline(t, s, pipeline...); strings.Contains(got, "-") {
							t.Errorf("%s: got %q", name, got)
						}
					})
				}
				time.Sleep(2 * time.Second)
				if held := primary.Node.OpenHandleCount(); held != 0 {
					t.Errorf("%s: the delayed sessions hold %d store handles", name, held)
				}
				exectest.Expect(t, primary.Bench, primary.Session(t, commandtest.BWriteSecret), "SET k v", "+OK")
				exectest.Expect(t, primary.Bench, primary.Session(t, commandtest.AWriteSecret), "PING", "+PONG", "SCRIPT KILL", "-NOTBUSY")
				if took := time.Since(began); took != 2*time.Second {
					t.Errorf("%s: the neighbour and the exempt commands were delayed until %v", name, took)
				}
				clients.Wait()
				// The first second's allowance is saved up, and the last command's debt is left unpaid.
				want := (connections*depth-1)*3430*time.Millisecond - time.Second + 343*time.Millisecond
				if took := time.Since(began); (took-want).Abs() > 50*time.Millisecond || primary.mostRunning.Load() != 1 {
					t.Errorf("%s, forwarded %t: done after %v, want %v; %d commands ran at once", name, forwarded, took, want, primary.mostRunning.Load())
				}
			})
		}
	}
}

func TestExecutionLimitChanges(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newHeavyNode(t)
		s := n.Session(t, commandtest.AWriteSecret)
		exectest.LimitExecution(t, n.Bench, 1)
		exectest.Expect(t, n.Bench, s, "HEAVY k 201", "+OK") // The debt is just under 200 ms.
		if got := runForAPI(t.Context(), n.Bench, commandtest.AID, false, "GET k", func() {}); got != adminapi.CodeTooMuch {
			t.Errorf("a request of the API gets %s", got)
		}
		for _, c := range []struct {
			limit uint64
			want  time.Duration
		}{{100, 2 * time.Second}, {0, 0}} {
			var client sync.WaitGroup
			client.Go(func() { exectest.Expect(t, n.Bench, s, "GET k", "$-1") })
			bubbletest.Wait()
			began := time.Now()
			exectest.LimitExecution(t, n.Bench, c.limit)
			if client.Wait(); (time.Since(began) - c.want).Abs() > 50*time.Millisecond {
				t.Errorf("after the limit became %d, the command waited for %v, want %v", c.limit, time.Since(began), c.want)
			}
			exectest.Expect(t, n.Bench, s, "HEAVY k 1000", "+OK")
		}
		if got := exectest.NamespaceFigure(t, n.Bench, "namespace_limited_commands"); got != 3 {
			t.Errorf("%d commands count as limited, want 3", got)
		}
	})
}

func TestExportPausesForTheDebt(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newHeavyNode(t)
		s := n.Session(t, commandtest.AWriteSecret)
		exectest.LimitExecution(t, n.Bench, 100)
		exectest.Expect(t, n.Bench, s, "SET k v", "+OK", "HEAVY k 1000", "+OK")
		began := time.Now()
		if got := n.Do(t, s, "SYNC"); !strings.Contains(got, "REDIS") || (time.Since(began)-8*time.Second).Abs() > 50*time.Millisecond {
			t.Errorf("got %q after %v", got, time.Since(began))
		}
		if got := exectest.NamespaceFigure(t, n.Bench, "namespace_execution_usec"); got != 1e6 {
			t.Errorf("%d µs of execution time, but the pause must not count", got)
		}
	})
}

// A namespace with slow commands has a steady load in every report, whether they are longer than a report or delayed for longer.
func TestLoadIsSteady(t *testing.T) {
	for _, c := range []struct{ commandMs, limit, leastMs, mostMs uint64 }{
		{343, 0, 1000, 1000}, {25_000, 0, 1000, 1000}, {343, 100, 60, 150}, {5000, 100, 10, 150},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			n := newHeavyNode(t)
			exectest.LimitExecution(t, n.Bench, c.limit)
			u := &uses{t, n.Bench, command.NewUsage(n.Executor), time.Now(), map[string]*atollpb.TokenUse{}, map[uint64]*atollpb.NamespaceUse{}}
			u.u.Collect(n.Node.Views.Current(), n.Node.Data, u.now)
			var client sync.WaitGroup
			var stopping atomic.Bool
			s, other := n.Session(t, commandtest.AWriteSecret), n.Session(t, commandtest.BWriteSecret)
			client.Go(func() {
				for !stopping.Load() {
					n.Do(t, s, "HEAVY", "k", strconv.FormatUint(c.commandMs, 10))
				}
			})
			for second := range 120 {
				n.Pipeline(t, other, exectest.Words("GET k", "GET k", "GET k", "GET k")...)
				time.Sleep(time.Second)
				u.collect()
				a, load := u.spaces[commandtest.AID], u.u.NodeLoad()
				if ms := a.ExecutionNsPerSecond / 1e6; a.CommandsPerSecond == 0 || load.Busiest[0].NamespaceId != commandtest.AID ||
					second > 60 && (ms < c.leastMs || ms > c.mostMs || a.LatencyP99Ns < c.commandMs*1e6 || a.LatencyP99Ns > c.commandMs*1.25e6 || a.LatencyMeanNs < c.commandMs*0.8e6 || a.LatencyMeanNs > a.LatencyP99Ns) {
					t.Errorf("%+v: after %d s the usage is %v", c, second, a)
					break
				}
			}
			// The namespace with more commands loses its label to the heavy one.
			if got, err := scraped(n.Bench, 1).Gather(); err != nil || !strings.Contains(fmt.Sprint(got), `value:"a"`) {
				t.Errorf("%+v: the metrics have no label for the heavy namespace: %v", c, err)
			}
			stopping.Store(true)
			client.Wait()
			for range 15 {
				time.Sleep(time.Second)
				u.collect()
			}
			if a := u.spaces[commandtest.AID]; a.ExecutionNsPerSecond+a.CommandsPerSecond+a.LatencyP99Ns != 0 {
				t.Errorf("%+v: the usage of an idle namespace is %v", c, a)
			}
		})
	}
}

// A slow command isn't hidden by the quick ones of its batch.
func TestLatencyOfOneSlowCommand(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newHeavyNode(t)
		exectest.SetLimits(t, n.Bench, &atollpb.Limits{ExecutionMsPerSecond: &atollpb.Limit{Soft: 50}})
		u := &uses{t, n.Bench, command.NewUsage(n.Executor), time.Now(), map[string]*atollpb.TokenUse{}, map[uint64]*atollpb.NamespaceUse{}}
		n.Pipeline(t, n.Session(t, commandtest.AWriteSecret), exectest.Words("GET k", "GET k", "HEAVY k 100", "GET k")...)
		u.collect()
		if a := u.spaces[commandtest.AID]; a.LatencyP99Ns < 100e6 || a.Activity.ExecutionNs != 100e6 || len(a.Activity.Latencies) != 2 || len(a.OverSoft) != 1 {
			t.Errorf("the usage is %v", a)
		}
	})
}
