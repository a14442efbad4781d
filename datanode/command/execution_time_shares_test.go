package command_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func newSharedNode(t *testing.T, processors int) *heavyNode {
	n := newHeavyNode(t)
	n.Executor.SetProcessors(processors)
	return n
}

// repeatedLoad is a tenant's connections that send a pipeline again and again.
type repeatedLoad struct {
	rounds atomic.Int64
	stop   func()
}

// repeat starts a load, which ends with the test. Each connection replaces the key k by one of its own.
func (n *heavyNode) repeat(t *testing.T, secret string, connections int, lines [][]string) *repeatedLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	load := &repeatedLoad{stop: func() {
		cancel()
		clients.Wait()
	}}
	for i := range connections {
		s := n.Session(t, secret)
		var own [][]string
		for _, line := range lines {
			text := strings.ReplaceAll(strings.Join(line, "|")+"|", "|k|", fmt.Sprint("|k", i, "|"))
			own = append(own, strings.Split(strings.TrimSuffix(text, "|"), "|"))
		}
		clients.Go(func() {
			for ctx.Err() == nil {
				if reply := n.Pipeline(t, s, own...); strings.Contains(reply, "-") && ctx.Err() == nil {
					t.Errorf("%v: %q", own, reply)
					return
				}
				load.rounds.Add(1)
			}
		})
	}
	t.Cleanup(load.stop) // It runs before the cleanups that remove the sessions.
	return load
}

// measureRounds lets the shares settle, and then counts the loads' rounds for 20 seconds.
func measureRounds(loads ...*repeatedLoad) (rounds []float64) {
	time.Sleep(10 * time.Second)
	for _, load := range loads {
		load.rounds.Store(0)
	}
	time.Sleep(20 * time.Second)
	for _, load := range loads {
		rounds = append(rounds, float64(load.rounds.Load()))
	}
	return rounds
}

// A tenant with 16 connections gets the processors that the other tenant leaves, and is unrestricted once it is alone.
func TestFairSharesWithoutLimits(t *testing.T) {
	sizetest.MediumOrLong(t)
	forms := map[string][][]string{
		"read":        heavyForms["read"],
		"transaction": exectest.Words("MULTI", "HEAVY k 343", "EXEC"),
		"script":      exectest.Words("EVAL_RO return(redis.call('HEAVY',KEYS[1],343)) 1 k"),
		"pipeline":    exectest.Words("EXISTS k", "HEAVY k 100", "EXISTS k", "HEAVY k 100"),
		"very long":   exectest.Words("HEAVY k 1900"),
	}
	for name, lines := range forms {
		for _, c := range []struct {
			processors, connections int
			ratio                   float64
		}{{1, 1, 1}, {2, 1, 1}, {2, 4, 1}, {8, 1, 7}, {8, 2, 3}, {8, 6, 1}} {
			t.Run(fmt.Sprint(name, c), func(t *testing.T) {
				bubbletest.Run(t, func(t *testing.T) {
					n := newSharedNode(t, c.processors)
					large := n.repeat(t, commandtest.AWriteSecret, 16, lines)
					small := n.repeat(t, commandtest.BWriteSecret, c.connections, lines)
					rounds := measureRounds(large, small)
					if ratio := rounds[0] / rounds[1]; ratio < 0.8*c.ratio || ratio > 1.2*c.ratio {
						t.Errorf("the tenants complete %v requests, want a ratio of %v", rounds, c.ratio)
					}
					small.stop()
					time.Sleep(10 * time.Second)
					bubbletest.Wait()
					if running := n.running.Load(); running != 16 {
						t.Errorf("a tenant that is alone runs %d commands at once", running)
					}
				})
			})
		}
	}
}

// Under a share, short commands don't wait, and long ones wait only briefly for a command that is far longer than usual.
func TestShareDoesNotStopItsNamespace(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newSharedNode(t, 2)
		large := n.repeat(t, commandtest.AWriteSecret, 4, exectest.Words("HEAVY k 100"))
		n.repeat(t, commandtest.BWriteSecret, 1, exectest.Words("HEAVY k 100"))
		time.Sleep(time.Second)
		began := time.Now()
		exectest.Expect(t, n.Bench, n.Session(t, commandtest.AWriteSecret), "GET k", "$-1", "PING", "+PONG")
		if took := time.Since(began); took != 0 {
			t.Errorf("short commands have waited for %v", took)
		}
		n.repeat(t, commandtest.AWriteSecret, 1, exectest.Words("HEAVY endless 40000"))
		if rounds := measureRounds(large)[0]; rounds < 190 || rounds > 210 {
			t.Errorf("%v commands of 100 ms in 20 s", rounds)
		}
	})
}
