package logqueue

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

const lineBytes = 1 << 10

// output is a stderr that can be slow, stuck or failing.
type output struct {
	delay time.Duration
	stuck chan struct{} // If it is not nil, writes wait until it is closed.

	mu   sync.Mutex
	room int // The bytes that it takes before it fails.
	text strings.Builder
}

func (o *output) Write(b []byte) (int, error) {
	if o.stuck != nil {
		<-o.stuck
	}
	time.Sleep(o.delay)
	o.mu.Lock()
	defer o.mu.Unlock()
	taken := min(len(b), o.room)
	o.room -= taken
	o.text.Write(b[:taken])
	if taken < len(b) {
		return taken, syscall.ENOSPC
	}
	return taken, nil
}

func (o *output) setRoom(bytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.room = bytes
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

const unlimited = 1 << 30

func open(o *output) *Queue {
	return Open(o, func(dropped uint64) []byte { return fmt.Appendf(nil, "dropped %d\n", dropped) })
}

// logLines writes numbered lines from one buffer, as slog does, and requires that no write waits.
func logLines(t *testing.T, q *Queue, from, count int) {
	began := time.Now()
	var line []byte
	for number := from; number < from+count; number++ {
		line = fmt.Appendf(line[:0], "%-*d\n", lineBytes-1, number)
		q.Write(line)
	}
	if time.Since(began) > 0 {
		t.Errorf("logging took %v", time.Since(began))
	}
}

// checkAccounts requires that the output has each of the lines in order, or a notice in its place.
func checkAccounts(t *testing.T, q *Queue, o *output, lines int) (notices int) {
	next, dropped := 0, 0
	for line := range strings.Lines(o.String()) {
		var number int
		if _, err := fmt.Sscanf(line, "dropped %d", &number); err == nil {
			next += number
			dropped += number
			notices++
			continue
		}
		if _, err := fmt.Sscan(line, &number); err != nil || number != next {
			t.Fatalf("got the line %.20q, want %d", line, next)
		}
		next++
	}
	if next != lines || uint64(dropped) != q.Dropped() {
		t.Errorf("the output accounts for %d of %d lines, and for %d of %d dropped ones", next, lines, dropped, q.Dropped())
	}
	return notices
}

func TestLinesAreWrittenOrCounted(t *testing.T) {
	const capacity = BytesMax / lineBytes
	for name, tt := range map[string]struct {
		delay      time.Duration
		stuck      bool
		bursts     []int // A second passes after each.
		noticesMax int
	}{
		"a burst that fits":         {bursts: []int{capacity}},
		"a slow output":             {delay: time.Millisecond, bursts: []int{capacity, 500, 500}},
		"stuck while the lines fit": {stuck: true, bursts: []int{1, capacity}},
		"stuck for one line more":   {stuck: true, bursts: []int{1, capacity + 1}, noticesMax: 1},
		"stuck for long":            {stuck: true, bursts: []int{capacity, capacity, capacity}, noticesMax: 1},
		"an output that stays slow": {delay: 2 * time.Millisecond, bursts: []int{capacity, 700, 700, 700, 700, 700, 700}, noticesMax: 2},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				o := &output{delay: tt.delay, room: unlimited, stuck: make(chan struct{})}
				release := sync.OnceFunc(func() { close(o.stuck) })
				if !tt.stuck {
					release()
				}
				q := open(o)
				lines := 0
				for _, burst := range tt.bursts {
					logLines(t, q, lines, burst)
					lines += burst
					time.Sleep(time.Second)
				}
				if held := lines - int(q.Dropped()); tt.stuck && held > capacity+1 {
					t.Errorf("the queue holds %d lines", held)
				}
				release()
				q.Close(time.Minute)
				notices := checkAccounts(t, q, o, lines)
				if notices > tt.noticesMax || notices == 0 && tt.noticesMax > 0 {
					t.Errorf("%d notices, want up to %d", notices, tt.noticesMax)
				}
			})
		})
	}
}

// The notice begins on a new line, and doesn't wait until the node logs again.
func TestFailingOutput(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := &output{room: len("one\ntw")}
		q := open(o)
		defer q.Close(time.Minute)
		for _, line := range []string{"one\n", "two\n", "three\n"} {
			q.Write([]byte(line))
		}
		time.Sleep(time.Minute)
		if q.Dropped() != 2 {
			t.Errorf("%d lines count as dropped, want 2", q.Dropped())
		}
		o.setRoom(unlimited)
		time.Sleep(2 * noticeRetry)
		if got := o.String(); got != "one\ntw\ndropped 2\n" {
			t.Errorf("the output is %q", got)
		}
	})
}

func TestLineAboveTheBound(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := &output{room: unlimited}
		q := open(o)
		q.Write(make([]byte, BytesMax+1))
		logLines(t, q, 1, 1)
		q.Close(time.Minute)
		checkAccounts(t, q, o, 2)
	})
}

func TestCloseIsBounded(t *testing.T) {
	const limit = 10 * time.Second
	for name, tt := range map[string]struct {
		delay time.Duration
		room  int
		want  time.Duration
	}{
		"slow":     {50 * time.Millisecond, unlimited, 5 * time.Second},
		"too slow": {time.Second, unlimited, limit},
		"stuck":    {time.Hour, unlimited, stallMax},
		"failing":  {0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				q := open(&output{delay: tt.delay, room: tt.room})
				logLines(t, q, 0, 100)
				bubbletest.Wait()
				began := time.Now()
				q.Close(limit)
				if took := time.Since(began); took != tt.want {
					t.Errorf("Close took %v, want %v", took, tt.want)
				}
				<-q.drained
			})
		})
	}
}
