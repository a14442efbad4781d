package combination

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// request records one request and what its replies claim.
type request struct {
	cell      *cell
	client    *client
	id        string
	when      string
	pause     *pause // Nil unless the request straddles the condition's beginning or end.
	paused    bool   // halfway has been called.
	failures  []string
	writes    []write
	publishes bool // The request publishes its id together with its writes.
}

// pause lets a request wait for the condition.
type pause struct {
	halfway  func() // Waits until the second half of the request is due.
	untilEnd func() // Waits until the condition has ended.
}

// write is a set of lists that one command, transaction or script creates together, with one element each.
type write struct {
	keys    []string
	failure string // Empty if the write was acknowledged.
}

// uncertain reports whether a write may have happened in spite of the failure.
func uncertain(failure string) bool {
	return failure == closed || strings.HasPrefix(failure, "-MAYBE ")
}

func (q *request) String() string {
	return fmt.Sprintf("%s by the route %s, request %s %s, failures %q", q.cell.form.name, q.cell.route.name, q.id, q.when, q.failures)
}

func (q *request) errorf(format string, args ...any) {
	q.cell.run.t.Errorf("%v: %s", q, fmt.Sprintf(format, args...))
}

// key returns the name of one of the request's own keys. All keys are in one slot.
func (q *request) key(name string) string { return "{c}" + name + q.id }

func (q *request) succeeded() bool { return len(q.failures) == 0 }

func (q *request) wrote(failure string, keys ...string) {
	q.writes = append(q.writes, write{keys, failure})
}

// halfway is called between the two halves of a request.
func (q *request) halfway() {
	if q.pause == nil || q.paused {
		return
	}
	q.paused = true
	q.pause.halfway()
	if q.cell.run.condition.hangsUp {
		q.client.close()
		q.client.hungUp = true
	}
}

// exchange sends commands in a pipeline, and returns their replies. If the request has two halves, the first ends within the
// last command.
func (q *request) exchange(commands ...[]string) (replies [][]string) {
	last := len(commands) - 1
	if q.cell.route.api {
		q.halfway()
		return [][]string{q.client.do(commands[last])}
	}
	text, rest := encode(commands...), ""
	if q.pause != nil {
		text, rest = text[:len(text)-3], text[len(text)-3:]
	}
	q.client.write(text)
	for range last {
		replies = append(replies, q.client.read())
	}
	if rest != "" {
		q.halfway()
		q.client.write(rest)
	}
	return append(replies, q.client.read())
}

// anyNumber stands for an integer in the argument of expect.
const anyNumber = "(number)"

// expect checks a reply. If it is a failure, expect returns that. The condition must allow it.
func (q *request) expect(reply []string, want ...string) (failure string) {
	if len(reply) == 1 && strings.HasPrefix(reply[0], "-") {
		q.failures = append(q.failures, reply[0])
		if !q.cell.mayFail(reply[0]) {
			q.errorf("the manual doesn't name %q for this condition", reply[0])
		}
		return reply[0]
	}
	if !slices.EqualFunc(reply, want, func(got, want string) bool {
		_, err := strconv.ParseUint(got, 10, 64)
		return got == want || want == anyNumber && err == nil
	}) {
		q.errorf("got %q, want %q", reply, want)
	}
	return ""
}

// check compares the request's replies with its effects. length has the lengths of all lists. heard is the most times that
// one subscriber has received the request's message.
func (q *request) check(length map[string]string, heard int) {
	for _, w := range q.writes {
		got := length[w.keys[0]]
		switch {
		case slices.ContainsFunc(w.keys, func(key string) bool { return length[key] != got }):
			q.errorf("only a part of %q was written", w.keys)
		case got != "0" && got != "1":
			q.errorf("%q was written %s times", w.keys, got)
		case w.failure == "" && got == "0":
			q.errorf("the acknowledged write of %q is lost", w.keys)
		case w.failure != "" && !uncertain(w.failure) && got == "1":
			q.errorf("%q was written in spite of the failure", w.keys)
		case heard > 1 || heard == 1 && got == "0":
			q.errorf("a subscriber heard the message %d times, and the write happened %s times", heard, got)
		}
	}
}
