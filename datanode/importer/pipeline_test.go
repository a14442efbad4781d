package importer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

const rateRefusal = "-LIMIT commands per second: the command was not executed; try again later or have the limit raised\r\n"

// dialAnswering returns a connection to a server that replies to the command "GET n" with answer(n).
func dialAnswering(t *testing.T, answer func(n int) string) *Conn {
	ours, theirs := net.Pipe()
	replies := make(chan string, 1000) // A pipe has no buffer.
	var serving sync.WaitGroup
	serving.Go(func() {
		defer close(replies)
		for in := NewConn(theirs); ; {
			command, err := in.ReadReply()
			if err != nil {
				return
			}
			n, _ := strconv.Atoi(string(textOf(listOf(command)[1])))
			replies <- answer(n)
		}
	})
	serving.Go(func() {
		for reply := range replies {
			_, _ = theirs.Write([]byte(reply))
		}
	})
	t.Cleanup(func() {
		_ = ours.Close()
		serving.Wait()
	})
	return NewConn(ours)
}

func TestPipelineKeepsWhatItHasRead(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var sent, executed [100]int
		c := dialAnswering(t, func(n int) string {
			sent[n]++
			if sent[n] <= n%3 {
				return rateRefusal
			}
			executed[n]++
			if n%10 == 0 {
				return fmt.Sprintf("-LIMIT keys: %d\r\n", n)
			}
			return fmt.Sprintf(":%d\r\n", n)
		})
		var commands [][]string
		var got, want []string
		for n := range sent {
			commands = append(commands, []string{"GET", strconv.Itoa(n)})
			if n%10 == 0 {
				want = append(want, fmt.Sprintf("%d <nil> LIMIT keys: %[1]d", n))
			} else {
				want = append(want, fmt.Sprintf("%d %[1]d <nil>", n))
			}
		}
		read := func(int) (any, error) { return c.ReadReply() }
		err := c.Pipeline(t.Context(), commands, read, func(i int, reply any, err error) error {
			got = append(got, fmt.Sprintf("%d %v %v", i, reply, err))
			return nil
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v", got, err)
		}
		if slices.Max(executed[:]) != 1 {
			t.Errorf("the commands were executed %v times", executed)
		}
	})
}

func TestWaitForRateLimitEndsWithItsContext(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		attempts := 0
		c := dialAnswering(t, func(int) string {
			attempts++
			return rateRefusal
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.Do(ctx, "GET", "0"); !errors.Is(err, context.DeadlineExceeded) || attempts > 130 {
			t.Errorf("%v after %d attempts", err, attempts)
		}
	})
}
