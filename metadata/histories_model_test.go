package metadata

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// operation is one operation of a history.
type operation interface {
	subject() string // histories of different subjects are independent
	open() bool      // its outcome is unknown: it may happen at any time after its call
	model() porcupine.Model
}

// history holds the operations that the clients have observed.
type history struct {
	mu    sync.Mutex
	parts map[string][]porcupine.Operation // by subject
}

// add adds an operation with the times of its call and return.
func (h *history) add(client int, op operation, call, back time.Duration) {
	if op.open() {
		back = math.MaxInt64
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.parts == nil {
		h.parts = map[string][]porcupine.Operation{}
	}
	s := op.subject()
	h.parts[s] = append(h.parts[s], porcupine.Operation{ClientId: client, Input: op, Call: int64(call), Return: int64(back)})
}

// check returns "" if the history is linearizable, and otherwise describes a part that is not.
func (h *history) check() string {
	for subject, part := range h.parts {
		got := porcupine.CheckOperationsTimeout(part[0].Input.(operation).model(), part, time.Minute)
		if got == porcupine.Ok {
			continue
		}
		var text strings.Builder
		fmt.Fprintf(&text, "%s: %v\n", subject, got)
		for _, o := range part[max(0, len(part)-100):] {
			fmt.Fprintf(&text, "%v..%v client %d: %+v\n", time.Duration(o.Call), time.Duration(o.Return), o.ClientId, o.Input)
		}
		return text.String()
	}
	return ""
}

// outcome is what a client knows about a change. A change that is known not to have happened is left out of the
// history, so the check fails if its effect is observed.
type outcome string

const (
	done    outcome = "done"
	refused outcome = "refused" // for a register: If-Match didn't match
	unknown outcome = "unknown" // may take effect at any later time, or never
)

// registerChange is an operation on a setting that If-Match guards, a register with compare-and-set. No two writes
// have the same value, so a value stands for its revision.
type registerChange struct {
	name    string
	ifMatch string // value at the revision of If-Match
	set     string // empty: a read
	outcome outcome
	read    string
}

func (r registerChange) subject() string { return r.name }
func (r registerChange) open() bool      { return r.outcome == unknown }

// model allows only one successful write for each version of a register.
func (registerChange) model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			now, op := state.(string), input.(registerChange)
			switch {
			case op.set == "":
				return op.read == now, now
			case op.outcome == done:
				return op.ifMatch == now, op.set
			case op.outcome == refused:
				return op.ifMatch != now, now
			case op.ifMatch == now: // if it never happened, it is linearized last
				return true, op.set
			}
			return true, now
		},
	}
}

// keyedRequest is an attempt at a request with an Idempotency-Key, or a read of the resource that the request creates.
type keyedRequest struct {
	key      string
	read     bool
	outcome  outcome
	repeated bool
	made     string // id of the created resource; empty if a read found none
	body     string // the rest of the reply, including the secret
}

// keyState is the effect that a key's request has had so far.
type keyState struct {
	happened   bool
	made, body string // empty until a client has observed them
}

func (r keyedRequest) subject() string { return r.key }
func (r keyedRequest) open() bool      { return r.outcome == unknown }

// model allows one effect and one result for each key. A request that could succeed is never refused.
func (keyedRequest) model() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return keyState{} },
		Step: func(state, input, _ any) (bool, any) {
			now, op := state.(keyState), input.(keyedRequest)
			seen := func(have, got string) bool { return have == "" || have == got }
			switch {
			case op.read && op.made == "":
				return !now.happened, now
			case op.read:
				return now.happened && seen(now.made, op.made), keyState{true, op.made, now.body}
			case op.outcome == unknown:
				return true, keyState{true, now.made, now.body}
			case op.outcome == refused || now.happened && !op.repeated:
				return false, now
			}
			return seen(now.made, op.made) && seen(now.body, op.body), keyState{true, op.made, op.body}
		},
	}
}

// The models must reject wrong histories. The operations of each history are sequential, except those whose outcome is
// unknown.
func TestHistoryModels(t *testing.T) {
	t.Parallel()
	set := func(ifMatch, value string, o outcome) operation {
		return registerChange{ifMatch: ifMatch, set: value, outcome: o}
	}
	get := func(value string) operation { return registerChange{read: value} }
	try := func(o outcome, repeated bool, made, body string) operation {
		return keyedRequest{outcome: o, repeated: repeated, made: made, body: body}
	}
	read := func(made string) operation { return keyedRequest{read: true, made: made} }
	for name, tt := range map[string]struct {
		right   bool
		history []operation
	}{
		"one winner":                     {true, []operation{get(""), set("", "a", done), set("", "b", refused), get("a"), set("a", "c", done), get("c")}},
		"two winners at a version":       {false, []operation{set("", "a", done), set("", "b", done)}},
		"refused without a reason":       {false, []operation{set("", "a", refused)}},
		"refused and done":               {false, []operation{set("", "a", done), set("a", "b", refused), get("b")}},
		"a lost write":                   {false, []operation{set("", "a", done), get("")}},
		"nobody wrote it":                {false, []operation{get("a")}},
		"unknown and done":               {true, []operation{set("", "a", unknown), get(""), get("a"), set("a", "b", done)}},
		"unknown and not done":           {true, []operation{set("", "a", unknown), set("", "b", done), get("b")}},
		"unknown beside a winner":        {false, []operation{set("", "a", unknown), set("", "b", done), get("b"), get("a")}},
		"unknown why another is refused": {true, []operation{set("", "a", unknown), set("", "b", refused), get("a")}},

		"one effect":                {true, []operation{read(""), try(done, false, "1", "s"), try(done, true, "1", "s"), read("1")}},
		"two effects":               {false, []operation{try(done, false, "1", "s"), try(done, false, "2", "s")}},
		"another result":            {false, []operation{try(done, false, "1", "s"), try(done, true, "2", "s")}},
		"another secret":            {false, []operation{try(done, false, "1", "s"), try(done, true, "1", "t")}},
		"a refused retry":           {false, []operation{try(done, false, "1", "s"), try(refused, false, "", "")}},
		"a lost effect":             {false, []operation{try(done, false, "1", "s"), read("")}},
		"unknown, then a retry":     {true, []operation{try(unknown, false, "", ""), read(""), read("1"), try(done, true, "1", "s")}},
		"unknown, then the first":   {true, []operation{try(unknown, false, "", ""), read(""), try(done, false, "1", "s")}},
		"unknown and a new effect":  {false, []operation{try(unknown, false, "", ""), read("1"), try(done, false, "2", "s")}},
		"an effect that nobody had": {false, []operation{read("1")}},
	} {
		var h history
		for i, op := range tt.history {
			h.add(0, op, time.Duration(2*i), time.Duration(2*i+1))
		}
		if wrong := h.check(); (wrong == "") != tt.right {
			t.Errorf("%s: right is %v", name, !tt.right)
		}
	}
}
