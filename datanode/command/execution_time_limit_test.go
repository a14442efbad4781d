package command_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// nodeInDebt returns a node on which the commands of namespace A must wait for 8 seconds.
func nodeInDebt(t *testing.T) *heavyNode {
	n := newHeavyNode(t)
	exectest.LimitExecution(t, n.Bench, 100)
	exectest.Expect(t, n.Bench, n.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1", "HEAVY k 1000", "+OK")
	return n
}

func TestExportQueuesBehindDelayedCommands(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := nodeInDebt(t)
		s, began := n.Session(t, commandtest.AWriteSecret), time.Now()
		var client sync.WaitGroup
		defer client.Wait()
		client.Go(func() { exectest.Expect(t, n.Bench, s, "HEAVY k 1000", "+OK") })
		bubbletest.Wait()
		if got := n.Do(t, n.Session(t, commandtest.AWriteSecret), "SYNC"); !strings.Contains(got, "REDIS") || time.Since(began) < 17*time.Second {
			t.Errorf("got %.20q after %v, before the earlier command's debt was paid", got, time.Since(began))
		}
	})
}

func TestWaitForTurnCountsAsLimited(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newHeavyNode(t)
		exectest.LimitExecution(t, n.Bench, 1000)
		s := n.Session(t, commandtest.AWriteSecret)
		var client sync.WaitGroup
		client.Go(func() { exectest.Expect(t, n.Bench, s, "HEAVY k 10000", "+OK") })
		bubbletest.Wait()
		if got := runForAPI(t.Context(), n.Bench, commandtest.AID, false, "HEAVY other 1", func() {}); got != adminapi.CodeTooMuch {
			t.Errorf("a request of the API gets %s", got)
		}
		client.Wait()
		if got := exectest.NamespaceFigure(t, n.Bench, "namespace_limited_commands"); got != 1 {
			t.Errorf("%d commands count as limited, want 1", got)
		}
	})
}

func TestOperatorRequestAddsNoDebt(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newHeavyNode(t)
		exectest.LimitExecution(t, n.Bench, 100)
		if err := n.Executor.RunForOperator(context.Background(), commandtest.AID, []byte("HEAVYSET"), []byte("k"), []byte("60000")); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if got := exectest.NamespaceFigure(t, n.Bench, "namespace_execution_usec"); got != 60e6 || time.Since(began) != 0 {
			t.Errorf("%d µs of execution time, and a client has waited for %v", got, time.Since(began))
		}
	})
}

func TestExemptFromExecutionLimit(t *testing.T) {
	for _, line := range []string{"SUBSCRIBE c", "PSUBSCRIBE c*", "SSUBSCRIBE c", "UNSUBSCRIBE", "CLIENT LIST", "CLIENT KILL ID 999", "UNLINK l"} {
		t.Run(line, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				n := nodeInDebt(t)
				s, began := n.Session(t, commandtest.AWriteSecret), time.Now()
				if line == "UNLINK l" {
					s.SetPrepaid()
				}
				if got := n.Do(t, s, strings.Fields(line)...); time.Since(began) != 0 {
					t.Errorf("%s: got %q after %v", line, got, time.Since(began))
				}
			})
		})
	}
}

func TestP9ExemptionsFromExecutionLimitAreBounded(t *testing.T) {
	for _, lines := range [][][]string{slices.Repeat(exectest.Words("CLIENT LIST"), 30), exectest.Words("SUBSCRIBE" + strings.Repeat(" channel", 1000))} {
		bubbletest.Run(t, func(t *testing.T) {
			n := nodeInDebt(t)
			s, began := n.Session(t, commandtest.AWriteSecret), time.Now()
			for _, line := range lines {
				n.Do(t, s, line...)
			}
			if time.Since(began) == 0 {
				t.Errorf("%s was never delayed", lines[0][0])
			}
		})
	}
}

// A batch may get its locks long after its admission, when a newer view has set a limit.
func TestStaleBatchKeepsTheLimit(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newHeavyNode(t)
		s := n.Session(t, commandtest.AWriteSecret)
		s.SetMeterLimit(100)
		exectest.Expect(t, n.Bench, s, "HEAVY k 1000", "+OK")
		exectest.LimitExecution(t, n.Bench, 100)
		began := time.Now()
		if exectest.Expect(t, n.Bench, s, "GET k", "$-1"); time.Since(began) < 7*time.Second {
			t.Errorf("the debt was gone after %v", time.Since(began))
		}
	})
}

// An export that waits in the queue ends at a shutdown, and continues when the limit is removed.
func TestExportLeavesTheQueue(t *testing.T) {
	for _, stops := range []bool{false, true} {
		bubbletest.Run(t, func(t *testing.T) {
			n := nodeInDebt(t)
			s, began, got := n.Session(t, commandtest.AWriteSecret), time.Now(), ""
			var client sync.WaitGroup
			client.Go(func() { got = n.Do(t, s, "SYNC") })
			if bubbletest.Wait(); stops {
				s.InterruptWaits()
			} else {
				exectest.LimitExecution(t, n.Bench, 0)
				n.Executor.CloseRevokedSessions(n.Node.Views.Current(), []uint64{commandtest.AID}, time.Now())
			}
			if client.Wait(); strings.Contains(got, "REDIS") == stops || time.Since(began) > time.Second {
				t.Errorf("shutdown %t: got %.20q after %v", stops, got, time.Since(began))
			}
		})
	}
}

func TestGoneClientOfReplicaConsumesNothing(t *testing.T) {
	for _, lines := range [][][]string{exectest.Words("LPOP l", "LPOP l"), exectest.Words("MULTI", "LPOP l", "EXEC")} {
		t.Run(lines[0][0], func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				primary := nodeInDebt(t)
				replica := replicaOf(t, primary)
				exectest.LimitExecution(t, replica.Bench, 100)
				w, gone := &waitScene{s: replica.Session(t, commandtest.AWriteSecret)}, make(chan struct{})
				w.connect(t, gone)
				var client sync.WaitGroup
				client.Go(func() { replica.Pipeline(t, w.s, lines...) })
				time.Sleep(2 * time.Second)
				if got := replica.Do(t, replica.Session(t, commandtest.AWriteSecret), "CLIENT", "LIST"); !strings.Contains(got, "flags=b") && !strings.Contains(got, "flags=xb") {
					t.Errorf("%v: the client isn't shown as blocked: %s", lines, got)
				}
				close(gone)
				client.Wait()
				time.Sleep(time.Minute)
				exectest.Expect(t, primary.Bench, primary.Session(t, commandtest.AWriteSecret), "LLEN l", ":1")
			})
		})
	}
}
