package exectest

import (
	"bufio"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
)

// FeedReader is a client of CHANGES. It shows a key as "db:key", and a whole database as "db".
type FeedReader struct {
	T       *testing.T
	Bench   *commandtest.Bench
	Session *command.Session
	Cursor  string
}

func (r *FeedReader) Parse(reply string) []compare.Value {
	r.T.Helper()
	v, err := compare.Read(bufio.NewReader(strings.NewReader(reply)))
	if err != nil || v.Kind != '*' {
		r.T.Fatalf("got %q: %v", reply, err)
	}
	return v.List
}

func (r *FeedReader) Head() (cursor, epoch string) {
	reply := r.Parse(r.Bench.Do(r.T, r.Session, "CHANGES", "HEAD"))
	return reply[0].Text, reply[1].Text
}

func (r *FeedReader) Send(options ...string) string {
	return r.Bench.Do(r.T, r.Session, Line("CHANGES READ "+r.Cursor, options...)...)
}

// Take continues from a reply to CHANGES READ.
func (r *FeedReader) Take(reply string) (names []string, end bool) {
	r.T.Helper()
	parts := r.Parse(reply)
	r.Cursor = parts[0].Text
	for _, change := range parts[2].List {
		name := change.List[0].Text
		if change.List[1].Kind != '_' {
			name += ":" + change.List[1].Text
		}
		names = append(names, name)
	}
	return names, parts[1].Text == "1"
}

// Drain returns the sorted names up to the end of the log.
func (r *FeedReader) Drain(options ...string) (all []string) {
	r.T.Helper()
	for {
		names, end := r.Take(r.Send(options...))
		all = append(all, names...)
		if end {
			slices.Sort(all)
			return all
		}
	}
}

func (r *FeedReader) Want(names ...string) {
	r.T.Helper()
	if got := slices.Compact(r.Drain()); !slices.Equal(got, names) {
		r.T.Errorf("the feed names %q, want %q", got, names)
	}
}

func (r *FeedReader) WantError(prefix string) {
	r.T.Helper()
	Expect(r.T, r.Bench, r.Session, "CHANGES READ "+r.Cursor, prefix)
}

// Block starts a call without a timeout. It needs a bubble.
func (r *FeedReader) Block() <-chan string {
	reply := make(chan string, 1)
	go func() { reply <- r.Send("BLOCK", "0") }()
	time.Sleep(1050 * time.Millisecond)
	return reply
}

// NewFeedReader returns a reader whose cursor is at the end of the log.
func NewFeedReader(t *testing.T, b *commandtest.Bench, secret string) *FeedReader {
	r := &FeedReader{T: t, Bench: b, Session: b.Session(t, secret)}
	r.Cursor, _ = r.Head()
	return r
}
