package workload

import (
	"math"
	"slices"
	"strings"
)

// separator ends each word of a register.
const separator = ";"

// register checks that the history of one key is linearizable.
//
// A general checker searches for an order of the operations, which takes exponential time when many have an unknown outcome, and
// ends without a reason. Here no search is needed. Clients only append unique words, so the final text is the order of the writes,
// and each read must have returned a prefix of it. Every operation thus has a position in the text. The history is linearizable if
// no operation has an earlier position than one that ended before it began.
//
// Where the durability permits it, a failover cuts the text off, and other words take the place of the lost ones. An operation that
// wrote or read a lost word puts no constraint on later ones. It must still have seen all surviving writes before it, which exposes a former primary
// that goes on answering.
type register struct {
	history
	final   string
	offsets map[string]int       // In final, by id.
	writes  map[string]operation // By id.
	found   violations
}

// position locates an operation in the final text, in bytes.
type position struct {
	saw  int // The operation has seen at most this much.
	left int // Later operations must see at least this much.
}

// anywhere is the position of an operation that says nothing about the order.
var anywhere = position{saw: math.MaxInt}

func words(text string) []string {
	return strings.Fields(strings.ReplaceAll(text, separator, " "))
}

// checkRegister checks the operations on a key against its final text.
func (h history) checkRegister(key, final string) violations {
	h.operations = slices.DeleteFunc(slices.Clone(h.operations), func(o operation) bool { return o.key != key })
	r := register{history: h, final: final, offsets: map[string]int{}, writes: map[string]operation{}}
	for _, o := range r.operations {
		if o.id != "" && o.outcome != refused && !o.declined {
			r.writes[o.id] = o
		}
	}
	r.indexWords()
	positions := make([]position, len(r.operations))
	for i, o := range r.operations {
		positions[i] = r.locate(o)
	}
	for i, later := range r.operations {
		for j, earlier := range r.operations {
			if positions[i].saw < positions[j].left && earlier.end.Before(later.call) {
				r.found.addf(Order, "%v has not seen the result of %v", later, earlier)
				break
			}
		}
	}
	return r.found
}

func (r *register) indexWords() {
	offset := 0
	for _, id := range words(r.final) {
		if _, ok := r.writes[id]; !ok {
			r.found.addf(Integrity, "%s was refused or never sent, and is in the data", id)
		}
		if _, ok := r.offsets[id]; ok {
			r.found.addf(Integrity, "executed twice: %v", r.writes[id])
		} else {
			r.offsets[id] = offset
		}
		offset += len(id + separator)
	}
}

func (r *register) locate(o operation) position {
	switch {
	case o.outcome == refused:
		return anywhere
	case o.declined:
		return r.locateDeclined(o)
	case o.id != "":
		return r.locateWrite(o)
	case o.outcome == unknown:
		return anywhere
	}
	return r.locateRead(o)
}

func (r *register) locateWrite(o operation) position {
	offset, survived := r.offsets[o.id]
	if o.outcome == unknown {
		if survived {
			return position{saw: offset}
		}
		return anywhere
	}
	size := len(o.id + separator)
	reported := o.length - size
	if o.action == compareAndSet {
		reported = len(o.text)
	}
	if !survived {
		if !r.mayLose(o) {
			r.found.addf(Loss, "lost: %v", o)
		}
		if r.mayBeOnLostBranch(o) {
			return anywhere
		}
		return position{saw: reported}
	}
	if reported != offset || !strings.HasPrefix(r.final, o.text) {
		r.found.addf(Integrity, "%v wrote at byte %d, and its word is at byte %d", o, reported, offset)
	}
	return position{saw: offset, left: offset + size}
}

// locateDeclined handles a compareAndSet that found another text. The expected text was read earlier, so it must have grown.
func (r *register) locateDeclined(o operation) position {
	if r.mayLose(o) || r.mayBeOnLostBranch(o) || !strings.HasPrefix(r.final, o.text) {
		return anywhere
	}
	if r.final == o.text {
		r.found.addf(Loss, "%v was declined, although the text has not changed", o)
		return anywhere
	}
	return position{saw: math.MaxInt, left: len(o.text) + 1}
}

func (r *register) locateRead(o operation) position {
	prefix := 0
	rest := words(o.text)
	for len(rest) > 0 && strings.HasPrefix(r.final[prefix:], rest[0]+separator) {
		prefix += len(rest[0] + separator)
		rest = rest[1:]
	}
	for i, id := range rest {
		write, sent := r.writes[id]
		_, survived := r.offsets[id]
		if !sent || survived || write.call.After(o.end) || slices.Contains(rest[:i], id) {
			r.found.addf(Integrity, "%v has read %s where nobody wrote it", o, id)
		}
	}
	// A former primary serves local reads from its own data until it has rejoined. So does a standby that has writes which a power cut of
	// the whole in-sync set has lost, and a node that a forced failover has given up.
	mustBeGone := func(id string) bool { return !r.mayLingerFor(o, r.writes[id]) }
	mayDiverge := o.action == readLocal && (r.durability < Replicated || !slices.ContainsFunc(rest, mustBeGone))
	if len(rest) > 0 && !r.mayLose(o) && !mayDiverge {
		r.found.addf(Loss, "%v has read %v, which was lost", o, rest)
	}
	if o.action == readLocal || r.mayBeOnLostBranch(o) {
		return anywhere
	}
	return position{saw: prefix, left: prefix}
}
