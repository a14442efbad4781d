package nemesis

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// kind is the type of a step. Every key holds a string (its "text") to which clients append unique words. Each read therefore shows all
// earlier writes in order, and a lost write stays missing.
type kind string

const (
	adds     kind = "add"     // APPEND
	replaces kind = "replace" // SET with IFEQ: appends a word if the text is still what the client last read
	reads    kind = "read"    // a read that the primary answers, sent through any node
	looks    kind = "look"    // a local read on one node, which may be stale
)

// step is one attempted operation of a client on a key.
type step struct {
	client    int
	node      int // number of the machine that received the request
	kind      kind
	key       string
	word      string // the word that a write appends
	old       string // the text that a replaces step expects
	call, end time.Duration

	unknown bool   // the write may have taken effect, or may take effect at any later time
	text    string // result of a read
	length  int    // reply to APPEND: the new length of the text
	done    bool   // a replaces step succeeded
}

func (s step) String() string {
	out := fmt.Sprintf("%v to %v client %d on machine %d: %s %s %s", s.call, s.end, s.client, s.node, s.kind, s.key, s.word)
	switch {
	case s.unknown:
		return out + " -> unknown"
	case s.kind == adds:
		return fmt.Sprint(out, " -> ", s.length)
	case s.kind == replaces:
		return fmt.Sprint(out, " at ", s.old, " -> ", s.done)
	}
	return fmt.Sprintf("%s -> %q", out, s.text)
}

// acknowledged reports whether the step is a write that the server confirmed.
func (s step) acknowledged() bool {
	return !s.unknown && (s.kind == adds || s.kind == replaces && s.done)
}

// text is the model of one key.
var text = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		now, s := state.(string), input.(step)
		switch s.kind {
		case adds:
			next := now + s.word
			return s.unknown || s.length == len(next), next
		case replaces:
			if now != s.old {
				return s.unknown || !s.done, now
			}
			return s.unknown || s.done, now + s.word
		}
		return s.text == now, now
	},
}

// linearizable checks the history of one key. It omits local reads, which may be stale. It also omits writes of unknown outcome that no
// read has seen: they are equivalent to writes after the last read, and would only slow the search.
func linearizable(history []step, limit time.Duration) porcupine.CheckResult {
	var seen strings.Builder
	for _, s := range history {
		seen.WriteString(s.text)
	}
	all := seen.String()
	var operations []porcupine.Operation
	for _, s := range history {
		if s.kind == looks || s.unknown && !strings.Contains(all, s.word) {
			continue
		}
		end := int64(s.end)
		if s.unknown {
			end = math.MaxInt64
		}
		operations = append(operations, porcupine.Operation{ClientId: s.client, Input: s, Call: int64(s.call), Return: end})
	}
	return porcupine.CheckOperationsTimeout(text, operations, limit)
}

// undone returns the first local read whose result is not a prefix of the final text. Such a read saw a write that was later lost.
func undone(history []step, final string) (step, bool) {
	i := slices.IndexFunc(history, func(s step) bool { return s.kind == looks && !strings.HasPrefix(final, s.text) })
	if i < 0 {
		return step{}, false
	}
	return history[i], true
}

// missing returns the acknowledged writes that the final text lacks.
func missing(history []step, final string) (list []step) {
	for _, s := range history {
		if s.acknowledged() && !strings.Contains(final, s.word) {
			list = append(list, s)
		}
	}
	return list
}

// survivors returns the steps that are consistent with the final text. In an async or local namespace, a failover or a power cut may
// truncate the log, including writes that clients have already read. The remaining steps must still be linearizable. A step that saw or
// made a lost write is omitted only if mayLose allows it.
func survivors(history []step, final string, mayLose func(step) bool) (list []step) {
	var lost []step
	for _, s := range history {
		if (s.unknown || s.acknowledged()) && !strings.Contains(final, s.word) {
			lost = append(lost, s)
		}
	}
	for _, s := range history {
		if !mayLose(s) || !restsOnLost(s, lost, final) {
			list = append(list, s)
		}
	}
	return list
}

// restsOnLost reports whether a step's result is explained by lost writes.
func restsOnLost(s step, lost []step, final string) bool {
	lost = slices.DeleteFunc(slices.Clone(lost), func(w step) bool { return w.call > s.end })
	isLost := func(word string) bool {
		return slices.ContainsFunc(lost, func(w step) bool { return w.word == word })
	}
	switch {
	case s.unknown || s.acknowledged():
		return isLost(s.word)
	case s.kind == replaces: // It was refused, perhaps because of a lost word.
		return len(lost) > 0
	}
	// A read may show a prefix of the final text followed by lost words, each of them once.
	words := strings.SplitAfter(s.text, ";")
	words = words[:len(words)-1]
	first := slices.IndexFunc(words, isLost)
	if first < 0 || !strings.HasPrefix(final, strings.Join(words[:first], "")) {
		return false
	}
	tail := words[first:]
	return !slices.ContainsFunc(tail, func(word string) bool { return !isLost(word) || occurrences(tail, word) > 1 })
}

// failoverAfter is the default of a group. A former primary's lease ends within this time after it was replaced.
const failoverAfter = 3 * time.Second

// span is a time interval, measured from the cluster's start.
type span struct{ from, to time.Duration }

// exposure lists the events of a round at which guarantee P4 lets async and local writes be lost.
type exposure struct {
	changes []span // In each of these, another node became the primary. A new epoch of the same node is not listed.
	copies  []span // Each of these begins with a write, and ends when every node has it.
	// powerCut is a period in which a disk lost what was not fsynced. It is zero if none did.
	powerCut span
}

// mayLose reports whether the effect of an operation may be missing in the end.
func (e exposure) mayLose(durability string, op span) bool {
	hitBy := func(event span) bool {
		copiedBefore := func(c span) bool { return op.to < c.from && c.to <= event.from }
		return op.from < event.to && !slices.ContainsFunc(e.copies, copiedBefore)
	}
	if durability != "async" && durability != "local" {
		return false
	}
	return durability == "async" && hitBy(e.powerCut) ||
		slices.ContainsFunc(e.changes, func(c span) bool { return hitBy(span{c.from, c.to + failoverAfter}) })
}
