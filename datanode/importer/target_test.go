package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// node serves a Target from an in-memory Atoll node. Connections break at random, before or after a command is executed.
type node struct {
	tb      testing.TB
	bench   *commandtest.Bench
	serving sync.WaitGroup

	mu     sync.Mutex // Guards the fields below, which abandoned connections also use.
	rand   *rand.Rand
	breaks int // Faults have probability 1/breaks, or never occur if it is 0.
	draws  int
	broken int
}

// draw returns a random number in [0, below).
func (n *node) draw(below int) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rand.IntN(below)
}

// fails decides at random whether to inject a fault now.
func (n *node) fails() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	// A short import may see no random fault at all, so one is forced at the third command. Each command draws twice.
	n.draws++
	forced := n.broken == 0 && n.draws == 5
	if n.breaks == 0 || !forced && n.rand.IntN(n.breaks) != 0 {
		return false
	}
	n.broken++
	return true
}

// seldom makes faults less frequent, so that the import eventually finishes.
func (n *node) seldom() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.breaks += 3
}

func (n *node) hasBroken() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.broken > 0
}

func (n *node) dial(context.Context) (*Conn, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer func() { _ = l.Close() }()
	ours, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return nil, err
	}
	theirs, err := l.Accept()
	if err != nil {
		return nil, err
	}
	s, served := n.bench.Session(n.tb, commandtest.AWriteSecret), make(chan struct{})
	n.serving.Go(func() {
		defer close(served)
		n.serve(theirs, s)
	})
	n.tb.Cleanup(func() { // runs before the session's cleanup
		_ = theirs.Close()
		<-served
	})
	return NewConn(ours), nil
}

func (n *node) serve(c net.Conn, s *command.Session) {
	defer func() { _ = c.Close() }()
	in := NewConn(c)
	for {
		v, err := in.ReadReply() // A command has the same RESP encoding as an array reply.
		if err != nil {
			return
		}
		var words []string
		for _, w := range v.([]any) {
			words = append(words, string(w.([]byte)))
		}
		breaks := n.fails()
		if breaks && n.draw(2) == 0 {
			return
		}
		if n.fails() { // Simulate a full disk or a change of primary.
			if _, err := io.WriteString(c, []string{"-MISCONF the disk is full\r\n", "-TRYAGAIN later\r\n"}[n.draw(2)]); err != nil {
				return
			}
			continue
		}
		out := n.bench.Do(n.tb, s, words...)
		if breaks {
			return
		}
		if _, err := io.WriteString(c, out); err != nil {
			return
		}
	}
}

func (n *node) target(name string) *Target {
	return &Target{Config: Config{Dial: n.dial, Name: name, Log: slog.New(slog.DiscardHandler)}}
}

// Every value and command is applied exactly once, however often connections break and the importer is killed.
func TestTargetOnce(t *testing.T) {
	t.Parallel()
	seed := seedtest.Seed(t)
	n := &node{tb: t, bench: commandtest.New(t), rand: rand.New(rand.NewPCG(seed, 0)), breaks: 5}
	const keys, commands = 3000, 20000
	value := bytes.Repeat([]byte("v"), 40)
	body := append([]byte{byte(len(value))}, value...)
	for life := 0; ; life++ {
		n.seldom()
		target := n.target("s")
		if err := target.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
		mark, begun := target.ResumePoint()
		if !begun {
			mark = "load"
			if err := target.Begin(t.Context(), Hold, mark); err != nil {
				t.Fatal(err)
			}
		}
		give := func() error {
			if mark == "load" {
				for i := range keys {
					if err := target.Load(t.Context(), &Value{Key: fmt.Appendf(nil, "k%d", i), Body: body}); err != nil {
						return err
					}
				}
			}
			at := 0
			if _, err := fmt.Sscanf(mark, "at %d", &at); err != nil {
				if err := target.SetResumePoint(t.Context(), "at 0"); err != nil {
					return err
				}
			}
			for ; at < commands; at++ {
				if at%100 == 0 {
					if err := target.SetResumePoint(t.Context(), fmt.Sprint("at ", at)); err != nil {
						return err
					}
				}
				both := []Command{{0, [][]byte{[]byte("INCR"), []byte("n")}}, {3, [][]byte{[]byte("INCR"), []byte("m")}}}
				if err := target.Apply(t.Context(), false, both...); err != nil {
					return err
				}
				if life < 5 && n.draw(commands/3) == 0 {
					return errors.New("killed")
				}
			}
			return target.End(t.Context())
		}
		err := give()
		target.Close()
		if err == nil {
			break
		}
		if err.Error() != "killed" {
			t.Fatal(err)
		}
	}
	s := n.bench.Session(t, commandtest.AWriteSecret)
	want := fmt.Sprintf("$5\r\n%d\r\n:%d\r\n+OK\r\n$5\r\n%[1]d\r\n", commands, keys+1)
	if got := n.bench.Pipeline(t, s, []string{"GET", "n"}, []string{"DBSIZE"}, []string{"SELECT", "3"}, []string{"GET", "m"}); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if !n.hasBroken() {
		t.Error("no connection has broken")
	}
}

func TestTargetRefused(t *testing.T) {
	n := &node{tb: t, bench: commandtest.New(t)}
	target := n.target("s")
	var left []string
	target.Refused = func(r *Refusal) bool {
		left = append(left, r.Error())
		return len(left) < 3
	}
	ctx := t.Context()
	if err := errors.Join(target.Open(ctx), target.Begin(ctx, Among, "0")); err != nil {
		t.Fatal(err)
	}
	defer target.Close()
	load := func(key string, form byte) {
		if err := target.Load(ctx, &Value{Key: []byte(key), Form: form, Body: []byte("\x01v")}); err != nil {
			t.Fatal(err)
		}
	}
	load("a", 0)
	load("module", 7)
	load("b", 0)
	load("b", 0)
	load("c", 0)
	if err := errors.Join(target.SetResumePoint(ctx, "1"), target.Flush(ctx)); err != nil {
		t.Fatal(err)
	}
	if err := target.Apply(ctx, false, Command{0, [][]byte{[]byte("NOSUCH"), []byte("x")}}); err != nil {
		t.Fatal(err)
	}
	err := target.Flush(ctx)
	if r := new(Refusal); !errors.As(err, &r) || r.Command != "NOSUCH x" {
		t.Errorf("the error is %v", err)
	}
	want := `the key "module" was refused: ERR Bad data format; the key "b" was refused: BUSYKEY Target key name already exists.; the command "NOSUCH x" was refused: ERR unknown command`
	if got := strings.Join(left, "; "); !strings.HasPrefix(got, want) {
		t.Errorf("refused: %s", got)
	}
	if target.Done.Keys != 3 {
		t.Errorf("%d keys are done of 3", target.Done.Keys)
	}
}
