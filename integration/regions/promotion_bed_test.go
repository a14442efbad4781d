package regions

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
)

const promoteCommand = "region promote --accept-loss"

// promotionBed has one replicated namespace in each group, whose key k has reached the standby region.
type promotionBed struct {
	*cluster.Regions
	tokens  []string // By group.
	trigger atomic.Pointer[promotionTrigger]
}

type promotionTrigger struct {
	text string
	act  func()
}

func simulatePromotion(t *testing.T, name string, shape cluster.Shape, body func(*promotionBed)) {
	t.Run(name, func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			b := &promotionBed{}
			shape.Prepare = func(p *cluster.Process) { p.OnLog = b.onLog }
			b.Regions = cluster.StartRegions(t, shape)
			b.Delay(80 * time.Millisecond)
			b.createTenants()
			body(b)
		})
	})
}

func (b *promotionBed) createTenants() {
	for i, g := range b.Groups {
		name := fmt.Sprint("tenant", g.ID)
		b.tokens = append(b.tokens, g.CreateNamespace(name))
		b.run(g.Meta, "ns update "+name+" --durability replicated", 0)
		b.set(i, "first", b.West.Groups[i]...)
	}
}

// at calls act when some node next logs a text. That node waits for it.
func (b *promotionBed) at(text string, act func()) {
	b.trigger.Store(&promotionTrigger{text, act})
	b.T.Cleanup(func() {
		if b.trigger.Load() != nil {
			b.T.Errorf("no node has logged %q", text)
		}
	})
}

func (b *promotionBed) onLog(line string) {
	trigger := b.trigger.Load()
	if trigger != nil && strings.Contains(line, trigger.text) && b.trigger.CompareAndSwap(trigger, nil) {
		trigger.act()
	}
}

func (b *promotionBed) run(p *cluster.Process, command string, code int, wants ...string) {
	b.T.Helper()
	began := time.Now()
	stdout, stderr, err := p.CLI(strings.Fields(command)...)
	b.T.Logf("atoll %s, after %v:\n%s%s", command, time.Since(began), stdout, stderr)
	if cluster.ExitCode(err) != code {
		b.T.Fatalf("%v, want the exit code %d", err, code)
	}
	for _, want := range wants {
		if !strings.Contains(stdout+stderr, want) {
			b.T.Fatalf("the output lacks %q", want)
		}
	}
}

func (b *promotionBed) awaitOutput(p *cluster.Process, command, want string) {
	b.T.Helper()
	p.RetryUntil("printing "+want, func(context.Context) error {
		if stdout, stderr, _ := p.CLI(strings.Fields(command)...); !strings.Contains(stdout, want) {
			return fmt.Errorf("got %s%s", stdout, stderr)
		}
		return nil
	})
}

// await repeats a command until its reply or its error contains want.
func (b *promotionBed) await(p *cluster.Process, token, want string, args ...any) {
	b.T.Helper()
	p.RetryUntil(fmt.Sprint(args, " answers ", want), func(ctx context.Context) error {
		if got := fmt.Sprint(p.Do(ctx, token, args...)); !strings.Contains(got, want) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}

// set writes k in the east, and waits until some standbys have it.
func (b *promotionBed) set(group int, value string, standbys ...*cluster.Process) {
	b.T.Helper()
	b.await(b.Groups[group].Primary(), b.tokens[group], "OK", "SET", "k", value)
	for _, p := range standbys {
		b.await(p, b.tokens[group], value, "GET", "k")
	}
}

// requireWrites checks, without retries, that each running node takes a write to a group, and has a value of k.
func (b *promotionBed) requireWrites(region *cluster.Region, group int, value string) {
	b.T.Helper()
	for _, p := range region.Data() {
		if !p.Running() {
			continue
		}
		conn, err := cluster.DialRaw(p.BalancerAddr)
		cluster.Must(b.T, err)
		_, err = conn.Do("AUTH", b.tokens[group])
		cluster.Must(b.T, err)
		got, err := conn.Do("GETSET", "k", value)
		conn.Close()
		if err != nil || !strings.Contains(fmt.Sprint(got), value) {
			b.T.Fatalf("%s answered %q, %v, want %s", p.Computer.Name, got, err, value)
		}
	}
}

func (b *promotionBed) countLines(nodes []*cluster.Process, text string) (count int) {
	for _, p := range nodes {
		count += strings.Count(p.Log(), text)
	}
	return count
}

// forcePrimary makes a node the primary of its group, after the promotion of the west.
func (b *promotionBed) forcePrimary(groupID int, p *cluster.Process) {
	b.T.Helper()
	p.RetryUntil("the forced failover", func(context.Context) error {
		if _, stderr, err := b.West.Metas[0].CLI("group", "set-primary", fmt.Sprint(groupID), cluster.FlagValue(p.Args, "--node-id"), "--accept-loss"); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}
