package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// largeList returns a list of n elements of 1 KiB. Each element contains its index.
func largeList(key string, n int) *Value {
	body := rdb.AppendLength(nil, uint64(n))
	for i := range n {
		body = fmt.Appendf(rdb.AppendLength(body, 1024), "%01024d", i)
	}
	return &Value{Key: []byte(key), Form: 1, Body: body, ExpireMS: 4102444800000}
}

// A large value and a large transaction are applied exactly once, although the importer is killed repeatedly in the middle of each.
func TestPiecesResume(t *testing.T) {
	t.Parallel()
	n := &node{tb: t, bench: commandtest.New(t)}
	const elements, increments = 6000, 5000
	list, key := largeList("list", elements), strings.Repeat("n", 1000)
	transaction := make([]Command, increments)
	for i := range transaction {
		transaction[i].Args = [][]byte{[]byte("INCR"), []byte(key)}
	}
	run := func(ctx context.Context, target *Target) error {
		err := target.Open(ctx)
		mark, begun := target.ResumePoint()
		if err == nil && !begun {
			mark, err = "0", target.Begin(ctx, Hold, "0")
		}
		if err == nil && mark == "0" {
			err = target.Load(ctx, list)
		}
		if err == nil && mark == "0" {
			err = target.ApplyWithResumePoint(ctx, "1", false, transaction...)
		}
		if err == nil {
			err = target.Flush(ctx)
		}
		return err
	}
	lives := 0
	for err := io.ErrClosedPipe; err != nil; lives++ {
		ctx, cancel := context.WithCancel(t.Context())
		target := n.target("s")
		target.Dial = func(ctx context.Context) (*Conn, error) {
			c, err := n.dial(ctx)
			return NewConn(&dyingConn{Conn: c.Conn, left: 1 << 20, die: cancel}), err
		}
		if err = run(ctx, target); err != nil && (ctx.Err() == nil || lives > 200) {
			t.Fatal(err)
		}
		cancel()
		target.Close()
		n.serving.Wait()
	}
	s := n.bench.Session(t, commandtest.AWriteSecret)
	got := n.bench.Pipeline(t, s, []string{"LLEN", "list"}, []string{"PEXPIRETIME", "list"}, []string{"GET", key}, []string{"LINDEX", "list", "4321"})
	if want := fmt.Sprintf(":%d\r\n:4102444800000\r\n$4\r\n%d\r\n$1024\r\n%01024d\r\n", elements, increments, 4321); got != want || lives < 10 {
		t.Errorf("after %d lives: %.100q", lives, got)
	}
}

// dyingConn kills the importer after left bytes have been written.
type dyingConn struct {
	net.Conn
	left int
	die  func()
}

func (c *dyingConn) Write(b []byte) (int, error) {
	if c.left -= len(b); c.left < 0 {
		c.die()
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

// refusing returns a Target whose node calls refuse for each command. If refuse returns an error text, the node replies with it
// and serves that connection no further, as after a protocol error.
func (n *node) refusing(t *testing.T, refuse func(words []string) string) *Target {
	s := n.bench.Session(t, commandtest.AWriteSecret)
	var mu sync.Mutex // All connections share s, and one that the import has replaced may still be executing a command.
	a := Address{Network: "tcp", Host: listen(t, func(c net.Conn) {
		for in := NewConn(c); ; {
			v, err := in.ReadReply()
			if err != nil {
				return
			}
			var words []string
			for _, w := range listOf(v) {
				words = append(words, string(textOf(w)))
			}
			if reply := refuse(words); reply != "" {
				_, _ = io.WriteString(c, "-"+reply+"\r\n")
				_, _ = io.Copy(io.Discard, c)
				return
			}
			mu.Lock()
			reply := n.bench.Do(t, s, words...)
			mu.Unlock()
			_, _ = io.WriteString(c, reply)
		}
	})}
	target := n.target("s")
	target.Dial = a.Dial
	t.Cleanup(target.Close)
	if err := errors.Join(target.Open(t.Context()), target.Begin(t.Context(), Hold, "0")); err != nil {
		t.Fatal(err)
	}
	return target
}

// If the node rejects one piece of a large value, the error names the key. If the key is skipped instead, none of its pieces remain.
func TestPieceRefused(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, leaveOut := range []bool{false, true} {
		n := &node{tb: t, bench: commandtest.New(t)}
		target := n.refusing(t, func(words []string) string {
			if slices.Contains(words, "list") && slices.Contains(words, fmt.Sprintf("%01024d", 3000)) {
				return "IMPORTAT 0 LIMIT bytes"
			}
			return ""
		})
		target.Refused = func(*Refusal) bool { return leaveOut }
		err := target.Load(t.Context(), largeList("list", 5000))
		if !leaveOut {
			if r, _ := errors.AsType[*Refusal](err); r == nil || r.Key != "list" {
				t.Errorf("the import ends with %v", err)
			}
			continue
		}
		if err := errors.Join(err, target.Load(t.Context(), largeList("next", 4200)), target.End(t.Context())); err != nil {
			t.Fatal(err)
		}
		got := n.bench.Do(t, n.bench.Session(t, commandtest.AWriteSecret), "KEYS", "*")
		want := Report{{LeftOut, "key refused with LIMIT bytes", 1, []string{"list"}}}
		if report := ReportOf([]*Target{target}); got != "*1\r\n$4\r\nnext\r\n" || !reflect.DeepEqual(report, want) || target.Done.Keys != 1 || target.Done.Commands != 0 {
			t.Errorf("keys %q, report %v, done %+v", got, report, target.Done)
		}
	}
}

// If the node's client memory is only temporarily exhausted, the value is retried instead of being rejected as too large.
func TestMemoryOfOtherClients(t *testing.T) {
	t.Parallel()
	for refusals, arrives := range map[int64]bool{2: true, 1000: false} {
		n := &node{tb: t, bench: commandtest.New(t)}
		var attempts atomic.Int64
		target := n.refusing(t, func(words []string) string {
			if words[1] == "LOAD" && attempts.Add(1) <= refusals {
				return codeMemory + ": the buffers of all clients hold too much"
			}
			return ""
		})
		err := errors.Join(target.Load(t.Context(), largeList("list", 100)), target.Flush(t.Context()))
		if r, _ := errors.AsType[*Refusal](err); arrives && err != nil || !arrives && (r == nil || r.Key != "list") {
			t.Errorf("after %d refusals the import ends with %v", refusals, err)
		}
	}
}

// If a command is too large for the node to parse, the error names the command.
func TestOversizedCommand(t *testing.T) {
	t.Parallel()
	n := &node{tb: t, bench: commandtest.New(t)}
	target := n.refusing(t, func(words []string) string {
		if words[1] == "APPLY" {
			return "ERR Protocol error: invalid bulk length"
		}
		return ""
	})
	ctx := t.Context()
	err := errors.Join(
		target.Apply(ctx, false, Command{0, [][]byte{[]byte("SET"), []byte("small"), nil}}),
		target.Apply(ctx, false, Command{0, [][]byte{[]byte("SET"), []byte("large"), make([]byte, 1<<20)}}), target.Flush(ctx))
	if r, _ := errors.AsType[*Refusal](err); r == nil || r.Command != "SET large" {
		t.Errorf("the import ends with %v", err)
	}
}
