package command

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/tidwall/redcon"
)

// What a namespace's settings refuse. Nothing of a refused command was executed.
const (
	errSuspended  = Error("NSSUSPENDED the namespace is suspended")
	errNSReadOnly = Error("NSREADONLY the namespace is read-only, nothing was written")
	errViewStale  = Error("STALEVIEW this node has not heard from the metadata service for longer than view-stale-max, and takes no new sessions")
	errLimitKeys  = Error("LIMIT keys: the namespace may hold no more, nothing was written; delete some or have the limit raised")
	errLimitConns = Error("LIMIT connections: the namespace has as many on this node as it may; close some or have the limit raised")
	errLimitCalls = Error("LIMIT commands per second: the command was not executed; try again later or have the limit raised")
	errLimitIn    = Error("LIMIT request bytes per second: the command was not executed; try again later or have the limit raised")
	errLimitOut   = Error("LIMIT reply bytes per second: the command was not executed; try again later or have the limit raised")
	noRefusal     = Error("")
)

const (
	argumentOverhead = 32 // bytes that a row may take beside an argument's own
	limitBurst       = int64(time.Second)
	// limitDebt is the most that one large command or reply makes those after it wait.
	limitDebt = int64(time.Minute)
	// freeGroup is the group of the commands that no rate is asked of, so that clients can connect at a limit, unless they are
	// larger than freeBytes or have FlagPaid.
	freeGroup = "connection"
	freeBytes = 1 << 10
)

// rules are what the settings of a namespace ask of each command. Where they ask nothing, its sessions have none.
type rules struct {
	of       *tenant.Namespace // that they were made of
	readOnly bool
	limits   tenant.Limits
	// counted says that keys or bytes are bounded.
	counted bool
}

// rulesOf returns the rules of a namespace, nil if there are none. All its sessions share them.
func (st *namespaceState) rulesOf(ns *tenant.Namespace) *rules {
	if ns.Limits == nil && !ns.ReadOnly {
		return nil
	}
	if r := st.rules.Load(); r != nil && r.of == ns {
		return r
	}
	r := &rules{of: ns, readOnly: ns.ReadOnly}
	if ns.Limits != nil {
		r.limits = *ns.Limits
		r.counted = r.limits.Keys.Hard != 0 || r.limits.Bytes.Hard != 0
	}
	st.rules.Store(r)
	return r
}

// namespaceRates are the rate limiters of one namespace on this node.
type namespaceRates struct {
	commands, inBytes, outBytes rateBucket
	configChanges               rateBucket // CONFIG SET notify-keyspace-events with a new value.
	configNoOps                 rateBucket // The same with the current value.
	scriptLogLines              rateBucket
}

// rateBucket is a rate with a second of burst: the time, in Unix nanoseconds, up to which what was let through is paid for.
type rateBucket struct{ paid atomic.Int64 }

// cost is how long n of rate a second take, at most what is remembered.
func cost(n int, rate uint64) int64 {
	return int64(min(float64(n)*float64(time.Second)/float64(rate), float64(limitDebt)))
}

// load returns up to when is paid. What is beyond the longest debt was paid before the clock was set back.
func (b *rateBucket) load(now int64) int64 {
	paid := b.paid.Load()
	if limit := now + limitDebt; paid > limit {
		b.paid.CompareAndSwap(paid, limit)
		return limit
	}
	return paid
}

// take reports whether n more may go now, which it then has paid for. When nothing is owed, anything may.
func (b *rateBucket) take(n int, rate uint64, now int64) bool {
	for {
		paid := b.load(now)
		next := max(paid, now) + cost(n, rate)
		if paid > now && next-now > limitBurst {
			return false
		}
		if b.paid.CompareAndSwap(paid, next) {
			return true
		}
	}
}

// charge notes n that have gone, whether or not they might. No debt takes longer than a minute.
func (b *rateBucket) charge(n int, rate uint64, now int64) {
	for {
		paid := b.paid.Load()
		if b.paid.CompareAndSwap(paid, min(max(paid, now)+cost(n, rate), now+limitDebt)) {
			return
		}
	}
}

// open reports whether no more is owed than the burst.
func (b *rateBucket) open(now int64) bool { return b.load(now)-now < limitBurst }

// quotaReservation is what a run's commands may add, which no other run can count on until it has ended.
type quotaReservation struct {
	stats       *namespaceState
	keys, bytes int64
	// grown is how many bytes the run had added when it had taken this size.
	grown, size int64
}

// add changes the reservation by so many keys and bytes.
func (r *quotaReservation) add(keys, bytes int64) {
	r.stats.reservedKeys.Add(keys)
	r.stats.reservedBytes.Add(bytes)
	r.keys, r.bytes = r.keys+keys, r.bytes+bytes
}

// cover reserves what the run's commands have added beyond what they were expected to, which is what they have made
// without being sent it. A run adds no more than its size, so that seldom has to be counted.
func (r *quotaReservation) cover(tx *store.Tx) {
	size := int64(tx.Size())
	if r.grown+size-r.size <= r.bytes {
		return
	}
	r.grown, r.size = tx.Growth().Bytes, size
	if more := r.grown - r.bytes; more > 0 {
		r.add(0, more)
	}
}

// release gives back what the run has reserved: its writes are in the counters, or never happened.
func (r *quotaReservation) release() {
	if r.stats != nil {
		r.add(-r.keys, -r.bytes)
		*r = quotaReservation{}
	}
}

// checkLimits holds a planned command against the rules of its session, and refuses it where they do.
func (e *Executor) checkLimits(sc *scratch, s *Session, p *planned, cmd *redcon.Command) {
	refusal := noRefusal
	switch {
	case p.limitsChecked: // a run that was split is at it again, and its rates are paid
	case p.kind == kindQueue: // what else holds for it is asked when it is executed
		refusal = s.ns.rules.chargeRates(s, p.cmd, cmd, sc.nowNS)
	default:
		refusal = s.ns.rules.checkCommand(s, p.cmd, cmd, sc.nowNS)
	}
	p.limitsChecked = true
	if refusal == "" && p.kind == kindData {
		refusal = s.ns.rules.checkQuota(sc, s.ns.state, s.DB, p.cmd, cmd.Args)
	}
	// After a refused MULTI, the rest of a pipelined transaction would be executed command by command.
	if refusal != "" && p.cmd.Name != "multi" {
		if refusal != errNSReadOnly {
			s.ns.state.counters.limited.Add(1)
		}
		p.kind, p.refusal = kindRefused, string(refusal)
	}
}

// checkCommand is ask without what only the primary knows: how much there is.
func (r *rules) checkCommand(s *Session, cmd *command, c *redcon.Command, now int64) Error {
	if cmd.Flags&family.FlagWrite != 0 {
		if r.readOnly {
			return errNSReadOnly
		}
		if cmd.adds() {
			if refusal := r.checkValueSize(s.ns.state, c.Args[1:]); refusal != "" {
				return refusal
			}
		}
	}
	return r.chargeRates(s, cmd, c, now)
}

// chargeRates takes a command from what the rates leave.
func (r *rules) chargeRates(s *Session, cmd *command, c *redcon.Command, now int64) Error {
	// A forwarded one has paid where its client is, one that has waited or was queued when it came, and what ends a transaction by what it has queued.
	if s.registry == nil || cmd.exemptFromRates(len(c.Raw)) || s.block.waiter.Load() != nil || s.multi.running || s.multi.open && (cmd.Name == "exec" || cmd.Name == "discard") {
		return noRefusal
	}
	l, st := &r.limits, s.ns.state
	switch {
	case l.OutBytes.Hard != 0 && !st.rates.outBytes.open(now):
		return errLimitOut
	case l.Commands.Hard != 0 && !st.rates.commands.take(1, l.Commands.Hard, now):
		return errLimitCalls
	case l.InBytes.Hard != 0 && !st.rates.inBytes.take(len(c.Raw), l.InBytes.Hard, now):
		return errLimitIn
	}
	return noRefusal
}

// adds reports whether the command is there to make a namespace larger: what frees space is never refused for what there is.
func (c *command) adds() bool { return c.Flags&family.FlagDenyOOM != 0 || c.Unsent != nil }

// refuseAdding refuses, of a run that a full disk has refused, the commands that may add, and reports whether others are left to be tried
// without them: reads, and what frees space. Of a transaction all is refused.
func refuseAdding(parts []batchPart, frees bool) bool {
	others := 0
	for i := range parts {
		for k := range parts[i].plan {
			if p := &parts[i].plan[k]; p.kind == kindData && !p.cmd.adds() {
				others++
			}
		}
	}
	if frees || others == 0 || parts[0].isMulti { // the run was as good as it gets
		return false
	}
	for i := range parts {
		for k := range parts[i].plan {
			if p := &parts[i].plan[k]; p.kind == kindData && p.cmd.adds() {
				p.kind, p.refusal = kindRefused, string(errDiskFull)
			}
		}
	}
	return true
}

// exemptFromRates reports whether no rate is asked of a command of that size. What ECHO sends back is not for nothing; what anybody
// may send is no namespace's. A tenant whose scripts have used up a rate must be able to end those that still run.
func (c *command) exemptFromRates(size int) bool {
	if c.full == "script|kill" || c.full == "function|kill" {
		return true
	}
	return c.Group == freeGroup && c.Flags&family.FlagPaid == 0 && (size <= freeBytes || c.Scope == family.ScopeConnection)
}

// valueMax is how long a write may make a string; 0: as long as Redis allows.
func (r *rules) valueMax() int64 {
	if r == nil {
		return 0
	}
	return int64(min(r.limits.ValueBytes.Hard, math.MaxInt64))
}

func (r *rules) checkValueSize(st *namespaceState, args [][]byte) Error {
	bound := &r.limits.ValueBytes
	if *bound == (tenant.Limit{}) {
		return noRefusal
	}
	largest := uint64(0)
	for _, a := range args {
		largest = max(largest, uint64(len(a)))
	}
	if bound.Hard != 0 && largest > bound.Hard {
		return family.ErrLimitValue
	}
	if bound.Soft != 0 && largest > bound.Soft {
		st.largeValue.Store(true)
	}
	return noRefusal
}

// checkQuota refuses a command that the namespace has no room for, and reserves it else. It is called under the run's locks.
func (r *rules) checkQuota(sc *scratch, st *namespaceState, db int, cmd *command, args [][]byte) Error {
	switch {
	case cmd.Grows != nil && (r.counted || r.limits.ValueBytes != tenant.Limit{}):
		bytes, names := cmd.Grows(&sc.tx, db, args)
		if refusal := r.checkValueSize(st, names); refusal != noRefusal || bytes == 0 || !r.counted {
			return refusal
		}
		return r.reserve(sc, st, db, cmd, args, 0, bytes)
	case r.counted && cmd.Exchange != nil:
		if keys, bytes := cmd.Exchange(&sc.tx, args); keys > 0 || bytes > 0 {
			return r.reserve(sc, st, db, cmd, args, keys, bytes)
		}
	case r.counted && cmd.adds():
		keys, bytes := sc.estimateGrowth(db, cmd, args)
		return r.reserve(sc, st, db, cmd, args, keys, bytes)
	}
	return noRefusal
}

// estimateGrowth returns the most that a command is expected to add. It may still add more bytes: a collection that spreads over
// rows of its own, which hold a sorted set's members twice. cover makes up for that.
func (sc *scratch) estimateGrowth(db int, cmd *command, args [][]byte) (keys, bytes int64) {
	if !cmd.CountsKeys {
		sc.positions = cmd.Keys.Positions(args, sc.positions[:0])
		keys = int64(len(sc.positions))
	}
	for _, a := range args[1:] {
		bytes += int64(len(a)) + argumentOverhead
	}
	if cmd.Unsent != nil {
		made, more := cmd.Unsent(&sc.tx, db, args)
		keys, bytes = keys+made, bytes+more
	}
	return keys, bytes
}

// reserve takes what a command is expected to add from what the namespace may still hold. A negative amount counts for this command's check, but
// is never reserved: the command may still fail, and other runs would use room that doesn't exist.
func (r *rules) reserve(sc *scratch, st *namespaceState, db int, cmd *command, args [][]byte, keys, bytes int64) Error {
	sc.reserved.stats = st
	sc.reserved.cover(&sc.tx)
	sc.reserved.add(max(keys, 0), max(bytes, 0))
	// The counters are read after what is reserved: a run gives back once its writes are counted, so they are in
	// one of the two.
	k, b := st.reservedKeys.Load(), st.reservedBytes.Load()
	sum := sc.ctx.NS.Counters()
	if r.checkCounts(sum, k, b) == noRefusal {
		return noRefusal
	}
	// What the run has done so far may take less than what it has reserved: the same key again, or fewer bytes.
	grown := sc.tx.Growth()
	others, more := k-sc.reserved.keys, b-sc.reserved.bytes+bytes+grown.Bytes
	refusal := r.checkCounts(sum, others+keys+grown.Keys, more)
	if refusal == errLimitKeys { // keys that are there already are no more keys
		if keys > 0 && !cmd.CountsKeys {
			there := keys - sc.missing(db, args)
			sc.reserved.add(-there, 0)
			keys -= there
		}
		if keys > 0 {
			refusal = r.checkCounts(sum, others+keys+grown.Keys, more)
		} else { // however many there are
			refusal = r.checkBytes(sum, more)
		}
	}
	if refusal != noRefusal {
		sc.reserved.add(-max(keys, 0), -max(bytes, 0))
	}
	return refusal
}

// missing returns how many of a command's keys, at the positions that were found last, aren't there.
func (sc *scratch) missing(db int, args [][]byte) (n int64) {
	d := sc.tx.DB(db)
	for _, at := range sc.positions {
		if _, ok := sc.tx.Get(d, args[at]); !ok {
			n++
		}
	}
	return n
}

func (r *rules) checkCounts(now store.Counters, keys, bytes int64) Error {
	if l := r.limits.Keys.Hard; l != 0 && exceeds(now.Keys, keys, l) {
		return errLimitKeys
	}
	return r.checkBytes(now, bytes)
}

func (r *rules) checkBytes(now store.Counters, bytes int64) Error {
	if l := r.limits.Bytes.Hard; l != 0 && exceeds(now.Bytes, bytes, l) {
		return family.ErrLimitBytes
	}
	return noRefusal
}

// exceeds reports whether there would be more than a bound allows.
func exceeds(now, more int64, bound uint64) bool { return now+more > 0 && uint64(now+more) > bound }

// withinLimits returns the first of a session's commands, all of them or up to one that its rules refuse. They are
// passed on to the primary, which bounds keys and bytes.
func (e *Executor) withinLimits(s *Session, plan []planned, cmds []redcon.Command) ([]redcon.Command, Error) {
	now := e.env.Clock().UnixNano()
	for i := range cmds {
		if refusal := s.ns.rules.checkCommand(s, plan[i].cmd, &cmds[i], now); refusal != "" {
			if i == 0 && refusal != errNSReadOnly {
				s.ns.state.counters.limited.Add(1)
			}
			return cmds[:i], refusal
		}
	}
	return cmds, noRefusal
}
