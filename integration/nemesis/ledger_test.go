package nemesis

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// A ledger is the record of the workloads that aren't checked for linearizability: keys that are written only once, WAIT, a queue, and transfers between
// accounts. Every operation has a unique id that it leaves in the data, so the final state tells which operations took effect, and how often.

// action is the kind of an operation.
type action string

const (
	setOnce  action = "set once"           // SET NX of a new key, which no later write can repair
	setWait  action = "set and WAIT"       // the same, followed by WAIT for all replicas
	push     action = "push"               // RPUSH to the queue
	take     action = "take"               // BLMOVE from the queue to the list of taken jobs
	transfer action = "transfer in MULTI"  // moves an amount between two accounts, and counts its id
	scripted action = "transfer by script" // the same in EVAL
	audit    action = "read all accounts"  // on any node
)

// outcome is what the client was told.
type outcome string

const (
	succeeded outcome = "acknowledged"
	rejected  outcome = "refused" // nothing happened
	uncertain outcome = "unknown" // it may take effect, at any later time
)

const (
	size     = 3 // machines of a cluster, each with a metadata node and a data node
	accounts = 4
)

// operation is one attempt of a client.
type operation struct {
	action    action
	id        string // for take, the id of the job that it received; empty if it received none
	machine   int
	call, end time.Duration
	outcome   outcome

	existed  bool // setOnce, setWait: the key was there already
	replicas int  // setWait: the reply to WAIT
	from, to int  // transfer, scripted: accounts
	amount   int  // transfer, scripted: what is moved; audit: the sum of all accounts
}

func (o operation) String() string {
	return fmt.Sprintf("%v to %v on machine %d: %s %s -> %s", o.call, o.end, o.machine, o.action, o.id, o.outcome)
}

// state is the data that the operations of one round have left.
type state struct {
	once     map[string]string // values by id; each value should equal its id
	queue    []string          // the taken jobs, then the waiting ones
	taken    int               // how many of queue are taken
	applied  map[string]string // how often each transfer was executed, by id
	balances [accounts]int
}

// count returns how often an operation's effect is in the state.
func (s state) count(o operation) (n int) {
	switch o.action {
	case setOnce, setWait:
		if _, ok := s.once[o.id]; ok {
			n = 1
		}
	case push:
		n = occurrences(s.queue, o.id)
	case take:
		n = occurrences(s.queue[:s.taken], o.id)
	case transfer, scripted:
		n, _ = strconv.Atoi(s.applied[o.id]) // 0 if it is absent
	}
	return n
}

func occurrences(list []string, id string) (n int) {
	for _, other := range list {
		if other == id {
			n++
		}
	}
	return n
}

// violations checks a ledger against the final state. mustSurvive says whether the namespace's durability forbids the loss of an acknowledged operation.
// lost counts the losses that are allowed.
func violations(ledger []operation, s state, mustSurvive func(operation) bool) (found []string, lost int) {
	report := func(what string, o operation) { found = append(found, fmt.Sprintf("%s: %v", what, o)) }
	for _, o := range ledger {
		switch n := s.count(o); {
		case o.action == audit && o.outcome == succeeded && o.amount != 0:
			report(fmt.Sprintf("read a part of a transfer, the sum is %d", o.amount), o)
		case o.id == "":
		case n > 1 || o.existed:
			report("executed twice", o)
		case n == 1 && o.outcome == rejected:
			report("refused and executed", o)
		case n == 1 || o.outcome != succeeded:
		case o.replicas >= size-1:
			report("lost although WAIT counted every replica", o)
		case mustSurvive(o):
			report("lost", o)
		default:
			lost++
		}
	}
	return slices.Concat(found, strangers(ledger, s), queueViolations(ledger, s, mustSurvive), balanceViolations(ledger, s)), lost
}

// strangers finds data that no operation has written.
func strangers(ledger []operation, s state) (found []string) {
	known := map[string]bool{}
	for _, o := range ledger {
		known[o.id] = known[o.id] || o.action != take
	}
	for _, id := range slices.Concat(slices.Collect(maps.Keys(s.once)), s.queue, slices.Collect(maps.Keys(s.applied))) {
		if !known[id] {
			found = append(found, "nobody wrote "+id)
		}
	}
	for id, value := range s.once {
		if value != id {
			found = append(found, fmt.Sprintf("wrong value %q of %s", value, id))
		}
	}
	return found
}

// queueViolations finds jobs that overtook others, were delivered twice, or were taken without a client being told.
func queueViolations(ledger []operation, s state, mustSurvive func(operation) bool) (found []string) {
	pushes, deliveries, certain, unknownTakes := map[string]operation{}, map[string]int{}, map[string]int{}, 0
	for _, o := range ledger {
		switch {
		case o.action == push:
			pushes[o.id] = o
		case o.action == take && o.outcome == uncertain:
			unknownTakes++
		case o.action == take && o.id != "":
			deliveries[o.id]++
			if mustSurvive(o) {
				certain[o.id]++
			}
		}
	}
	var latest operation // the push with the latest start time so far
	for i, id := range s.queue {
		o := pushes[id]
		if o.outcome == succeeded && o.end < latest.call {
			found = append(found, fmt.Sprintf("out of order: %v is behind %v", o, latest))
		}
		if o.call > latest.call {
			latest = o
		}
		if certain[id] > 1 {
			found = append(found, "delivered twice: "+id)
		}
		if i < s.taken && deliveries[id] == 0 {
			if unknownTakes--; unknownTakes < 0 {
				found = append(found, "taken and never delivered: "+id)
			}
		}
	}
	return found
}

// balanceViolations finds transfers that took effect in part.
func balanceViolations(ledger []operation, s state) []string {
	var want [accounts]int
	for _, o := range ledger {
		if o.action == transfer || o.action == scripted {
			want[o.from] -= s.count(o) * o.amount
			want[o.to] += s.count(o) * o.amount
		}
	}
	if want != s.balances {
		return []string{fmt.Sprintf("not atomic: the balances are %v, the executed transfers make %v", s.balances, want)}
	}
	return nil
}
