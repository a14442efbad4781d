package workload

import (
	"maps"
	"slices"
	"strconv"
)

const accounts = 4

// ledger is the data of the operations that use no register: keys that are written once, a queue, and transfers between accounts.
type ledger struct {
	once     map[string]string // By id. Each value should equal its id.
	queue    []string          // The taken jobs, then the waiting ones.
	taken    int               // How many of queue are taken.
	applied  map[string]string // How often each transfer was executed, by id.
	balances [accounts]int
}

// count returns how often an operation's effect is in the ledger.
func (l ledger) count(o operation) (n int) {
	switch o.action {
	case setOnce, setAndWait:
		if _, ok := l.once[o.id]; ok {
			n = 1
		}
	case push:
		n = occurrences(l.queue, o.id)
	case take:
		n = occurrences(l.queue[:l.taken], o.id)
	case transfer, transferByScript:
		n, _ = strconv.Atoi(l.applied[o.id]) // 0 if it is absent.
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

// checkLedger checks the operations against the final ledger.
func (h history) checkLedger(l ledger) (found violations) {
	for _, o := range h.operations {
		n := l.count(o)
		switch {
		case o.action == audit && o.amount != 0:
			found.addf(Integrity, "read a part of a transfer, the sum is %d: %v", o.amount, o)
		case o.id == "" || o.key != "":
		case n > 1 || o.declined:
			found.addf(Integrity, "executed twice: %v", o)
		case n == 1 && o.outcome == refused:
			found.addf(Integrity, "refused and executed: %v", o)
		case n == 0 && o.outcome == acknowledged && !h.mayLose(o):
			found.addf(Loss, "lost: %v", o)
		}
	}
	return slices.Concat(found, h.checkOrigins(l), h.checkQueue(l), h.checkBalances(l))
}

// checkOrigins finds data that no operation has written.
func (h history) checkOrigins(l ledger) (found violations) {
	written := map[string]bool{}
	for _, o := range h.operations {
		if o.action != take {
			written[o.id] = true
		}
	}
	for _, id := range slices.Concat(slices.Collect(maps.Keys(l.once)), l.queue, slices.Collect(maps.Keys(l.applied))) {
		if !written[id] {
			found.addf(Integrity, "nobody wrote %s", id)
		}
	}
	for id, value := range l.once {
		if value != id {
			found.addf(Integrity, "wrong value %q of %s", value, id)
		}
	}
	return found
}

// checkQueue finds jobs that overtook others, were delivered twice, or were taken without a client being told.
func (h history) checkQueue(l ledger) (found violations) {
	pushes := map[string]operation{}
	delivered := map[string]bool{}
	certainDeliveries := map[string]int{}
	unknownTakes := 0
	for _, o := range h.operations {
		switch {
		case o.action == push:
			pushes[o.id] = o
		case o.action == take && o.outcome == unknown:
			unknownTakes++
		case o.action == take && o.id != "":
			delivered[o.id] = true
			if !h.mayLose(o) {
				certainDeliveries[o.id]++
			}
		}
	}
	var latest operation // The push with the latest start so far.
	for i, id := range l.queue {
		o := pushes[id]
		if o.outcome == acknowledged && o.end.Before(latest.call) {
			found.addf(Order, "out of order: %v is behind %v", o, latest)
		}
		if o.call.After(latest.call) {
			latest = o
		}
		if certainDeliveries[id] > 1 {
			found.addf(Loss, "delivered twice: %s", id)
		}
		if i < l.taken && !delivered[id] {
			unknownTakes--
			if unknownTakes < 0 {
				found.addf(Integrity, "taken and never delivered: %s", id)
			}
		}
	}
	return found
}

// checkBalances finds transfers that took effect in part.
func (h history) checkBalances(l ledger) (found violations) {
	var want [accounts]int
	for _, o := range h.operations {
		if o.action == transfer || o.action == transferByScript {
			want[o.from] -= l.count(o) * o.amount
			want[o.to] += l.count(o) * o.amount
		}
	}
	if want != l.balances {
		found.addf(Integrity, "not atomic: the balances are %v, and the executed transfers make %v", l.balances, want)
	}
	return found
}
