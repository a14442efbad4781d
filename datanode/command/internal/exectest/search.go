package exectest

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
)

const (
	CreateDocIndex = "FT.CREATE docs PREFIX 1 doc: SCHEMA tags TAG"
	CountAll       = "FT.SEARCH docs * LIMIT 0 0"
	NoDocIndex     = "-No such index"
	// BackfilledDocs is more than FT.CREATE indexes at once.
	BackfilledDocs = 1200
)

// TotalOf returns the reply of a search that only counts.
func TotalOf(n int) string { return fmt.Sprintf("*1\r\n:%d\r\n", n) }

// TaggedDoc returns a command that writes a document with the given number of tags. Its index rows are far larger than the command.
func TaggedDoc(key string, tags int) string {
	list := make([]string, tags)
	for i := range list {
		list[i] = strconv.Itoa(i)
	}
	return "HSET " + key + " tags " + strings.Join(list, ",")
}

// WriteDocs writes count new documents, each with the given number of tags.
func WriteDocs(t *testing.T, b *commandtest.Bench, s *command.Session, count, tags int) {
	t.Helper()
	lines := make([]string, count)
	for i := range lines {
		lines[i] = TaggedDoc(fmt.Sprint("doc:", i), tags)
	}
	if got := b.Pipeline(t, s, Words(lines...)...); got != strings.Repeat(":1\r\n", count) {
		t.Fatalf("writing the documents: %.300q", strings.ReplaceAll(got, ":1\r\n", ""))
	}
}

// WithDocIndex returns a node on which namespace a has an empty index, and a session of that namespace.
func WithDocIndex(t *testing.T) (*commandtest.Bench, *command.Session) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	Expect(t, b, s, CreateDocIndex, "+OK")
	return b, s
}

// LongQuery reads enough rows of SlowSearchNode's index to check its time repeatedly.
const LongQuery = "FT.SEARCH docs @tags:{10*|11*|12*|13*} LIMIT 0 0"

// SlowSearchNode returns a node whose monotonic clock advances by step whenever it is read. Once a query has run for a second, each
// reading also calls during.
func SlowSearchNode(t *testing.T, step time.Duration, during func(*commandtest.Bench, *command.Session)) (*commandtest.Bench, *command.Session) {
	b, s := WithDocIndex(t)
	WriteDocs(t, b, s, 150, 140)
	var now atomic.Int64
	now.Store(int64(b.Env.Elapsed())) // The clock must not go back.
	b.Env.Elapsed = func() time.Duration {
		if during != nil && s.Waiting() {
			during(b, s)
		}
		return time.Duration(now.Add(int64(step)))
	}
	return b, s
}
