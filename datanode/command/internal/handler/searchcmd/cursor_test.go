package searchcmd_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const (
	createPagedIndex = "FT.CREATE paged PREFIX 1 row: SCHEMA n NUMERIC"
	openPagedCursor  = "FT.AGGREGATE paged * LOAD 1 n WITHCURSOR COUNT 1"
	lostCursor       = "-Cursor not found"
)

var pagedValue = regexp.MustCompile(`\r\nn\r\n\$\d+\r\n(\d+)`)

// pager is a session on an index whose documents have the numbers from 1 in their field n.
type pager struct {
	*testing.T
	b *commandtest.Bench
	s *command.Session
}

func newPager(t *testing.T, b *commandtest.Bench, docs int) pager {
	p := pager{t, b, b.Session(t, commandtest.AWriteSecret)}
	p.expect(createPagedIndex, "+OK")
	for i := 1; i <= docs; i++ {
		p.expect(fmt.Sprintf("HSET row:%d n %d", i, i), ":1")
	}
	return p
}

func (p pager) as(secret string) pager { return pager{p.T, p.b, p.b.Session(p.T, secret)} }

func (p pager) expect(pairs ...string) {
	p.Helper()
	exectest.Expect(p.T, p.b, p.s, pairs...)
}

func (p pager) do(lines ...string) string { return p.b.Pipeline(p.T, p.s, exectest.Words(lines...)...) }

func numbersInPages(replies string) (numbers []int) {
	for _, m := range pagedValue.FindAllStringSubmatch(replies, -1) {
		n, _ := strconv.Atoi(m[1])
		numbers = append(numbers, n)
	}
	return numbers
}

// page checks the numbers in the replies to a pipeline, and returns the command that reads the last reply's cursor.
func (p pager) page(want string, lines ...string) (read string) {
	p.Helper()
	replies := p.do(lines...)
	if fmt.Sprint(numbersInPages(replies)) != want {
		p.Fatalf("%q: got %q, want %s", lines, replies, want)
	}
	return "FT.CURSOR READ paged " + strings.TrimSpace(replies[strings.LastIndex(replies, ":")+1:])
}

func (p pager) expectMemory(held bool) {
	p.Helper()
	if n := p.b.Executor.Budget().Used(); (n > 0) != held {
		p.Errorf("%d bytes are charged", n)
	}
}

func deletionOf(read string) string { return strings.Replace(read, "READ", "DEL", 1) }

func TestSearchCursorPages(t *testing.T) {
	p := newPager(t, commandtest.New(t), 9)
	read := p.page("[1]", openPagedCursor)
	p.expectMemory(true)
	p.as(commandtest.AWriteSecret).page("[2 3]", "HELLO 3", read+" COUNT 2")
	p.page("[50 6]", "DEL row:4", "HSET row:5 n 50", "HSET row:10 n 10", read)
	if last := p.page("[7 8 9]", read, read); last != "FT.CURSOR READ paged 0" {
		t.Errorf("the last page leads to %s", last)
	}
	p.expect(read, lostCursor)

	read = p.page("[10]", openPagedCursor+" SORTBY 2 @n DESC LIMIT 1 5")
	p.page("[9]", read, deletionOf(read), read)
	p.expect(deletionOf(read), "-Cursor does not exist")
	p.expectMemory(false)
}

func TestSearchCursorStaysAfterFailedRead(t *testing.T) {
	p := newPager(t, commandtest.New(t), 4)
	read := p.page("[1]", openPagedCursor+" FILTER @n>0")
	p.expect("HSET row:3 other 1", ":1", "HDEL row:3 n", ":1", read+" COUNT 3", "-Could not find the value")
	p.page("[2 4]", "DEL row:3", read+" COUNT 3")
}

// The first time that a script uses a key which it hasn't declared, its batch is discarded and executed again.
func TestSearchCursorInRestartedBatch(t *testing.T) {
	p := newPager(t, commandtest.New(t), 3)
	restarted := func(key, line string) []string {
		return []string{"MULTI", line, "EVAL redis.call('SET','" + key + "',1) 0", "EXEC"}
	}
	read := strings.TrimSuffix(p.page("[1]", restarted("a", openPagedCursor)...), "\r\n$-1")
	p.page("[2]", restarted("b", read)...)
	p.page("[3]", restarted("c", read)...)
	if got := p.do(restarted("d", deletionOf(p.page("[1]", openPagedCursor)))...); !strings.Contains(got, "*2\r\n+OK") {
		t.Errorf("got %q", got)
	}
	p.expect("SCRIPT FLUSH", "+OK")
	p.expectMemory(false)
}

func TestSearchCursorsAreLimitedAndExpire(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := newPager(t, commandtest.New(t), 5)
		read := p.page("[1]", openPagedCursor+" MAXIDLE 1000")
		for _, want := range []string{"[2]", "[3]"} {
			time.Sleep(900 * time.Millisecond)
			p.page(want, read)
		}
		time.Sleep(1100 * time.Millisecond)
		p.expectMemory(false)
		p.expect(read, lostCursor)

		for range 1024 {
			p.page("[1]", openPagedCursor+" MAXIDLE 999999999")
		}
		p.expect(openPagedCursor, "-INDEX_CURSOR_LIMIT of 1024")
		time.Sleep(5*time.Minute + time.Second)
		p.expectMemory(false)
		p.page("[1]", openPagedCursor)
	})
}

func TestSearchCursorOfDroppedIndex(t *testing.T) {
	for _, drop := range []string{"FT.DROPINDEX paged", "FLUSHALL"} {
		p := newPager(t, commandtest.New(t), 3)
		read := p.page("[1]", openPagedCursor)
		p.expect(drop, "+OK", createPagedIndex, "+OK", read, "-The index was dropped while the cursor was idle", read, lostCursor)
		p.expectMemory(false)
	}
}

func TestSearchCursorChecksItsReader(t *testing.T) {
	b, _, _ := exectest.WithRules(t, "~own:*")
	p := newPager(t, b, 3)
	read := p.page("[1]", openPagedCursor)
	p.as(exectest.AppSecret).expect(openPagedCursor, "-NOPERM", read, "-NOPERM", deletionOf(read), "-NOPERM",
		"FT.CREATE own PREFIX 1 own: SCHEMA n NUMERIC", "+OK", strings.Replace(read, "paged", "own", 1), "-NOPERM")
	p.as(commandtest.BWriteSecret).expect(createPagedIndex, "+OK", read, lostCursor)
	p.as(commandtest.AReadSecret).page("[2]", read)
}

func TestSearchCursorWithConcurrentReaders(t *testing.T) {
	const docs = 300
	p := newPager(t, commandtest.New(t), docs)
	read := p.page("[1]", openPagedCursor)
	var wg sync.WaitGroup
	pages := make([][]int, 4)
	for i := range pages {
		reader := p.as(commandtest.AWriteSecret)
		wg.Go(func() {
			for reply := "*"; reply[0] == '*' || strings.HasPrefix(reply, "-TRYAGAIN"); {
				reply = reader.do(read)
				pages[i] = append(pages[i], numbersInPages(reply)...)
			}
		})
	}
	wg.Wait()
	if all := slices.Sorted(slices.Values(slices.Concat(pages...))); len(all) != docs-1 || len(slices.Compact(all)) != docs-1 {
		t.Errorf("the readers got %v", pages)
	}
}

// The documents are twice as large as the memory budget. They can be streamed, but neither sorted nor kept by a cursor.
func TestAggregationWithinMemoryBudget(t *testing.T) {
	sizetest.MediumOrLong(t)
	large := strings.Repeat(`line\n`, 4<<10)
	for _, c := range []struct{ create, write string }{
		{"FT.CREATE paged SCHEMA n NUMERIC body TEXT NOINDEX", "HSET row:%[1]d n %[1]d body %s"},
		{"FT.CREATE paged ON JSON SCHEMA $.n AS n NUMERIC $..body AS body TEXT NOINDEX", `JSON.SET row:%[1]d $ {"n":%[1]d,"body":"%s"}`},
	} {
		p := pager{T: t, b: commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 4 << 20})}.as(commandtest.AWriteSecret)
		p.expect(c.create, "+OK")
		for i := 1; i <= 400; i++ {
			p.do(fmt.Sprintf(c.write, i, large))
		}
		const load = "FT.AGGREGATE paged * LOAD 2 n body "
		p.page("[400]", load+"SORTBY 2 @n DESC MAX 1")
		p.page("[400]", p.page("[1]", load+"FILTER @n%399==1 WITHCURSOR COUNT 1"))
		p.expect(load+"SORTBY 1 @n MAX 400", "-LIMIT memory", load+"SORTBY 1 @n MAX 60", "*61", load+"SORTBY 1 @n MAX 60 WITHCURSOR COUNT 1", "-LIMIT memory")
		p.expectMemory(false)
	}
}
