package command

import (
	"math"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/tidwall/redcon"
)

// These errors report that a namespace's settings or limits refuse a command. No part of such a command was executed.
const (
	errSuspended  = Error("NSSUSPENDED the namespace is suspended")
	errNSReadOnly = Error("NSREADONLY the namespace is read-only, nothing was written")
	errViewStale  = Error("STALEVIEW this node has not heard from the metadata service for longer than view-stale-max, and refuses new sessions: try another node")
	errLimitKeys  = Error("LIMIT keys: the namespace has reached its key limit, nothing was written; delete keys or have the limit raised")
	errLimitConns = Error("LIMIT connections: the namespace has reached its connection limit on this node; close connections or have the limit raised")
	errLimitCalls = Error("LIMIT commands per second: the command was not executed; try again later or have the limit raised")
	errLimitIn    = Error("LIMIT request bytes per second: the command was not executed; try again later or have the limit raised")
	errLimitOut   = Error("LIMIT reply bytes per second: the command was not executed; try again later or have the limit raised")
	noRefusal     = Error("")
)

const (
	argumentOverhead = 32 // The estimated bytes that storing an argument takes beyond its length.
	// freeGroup is the command group that is exempt from rate limits, so that clients can still connect when a limit is
	// reached. Commands that are larger than freeBytes or have FlagPaid are not exempt.
	freeGroup = "connection"
	freeBytes = 1 << 10
)

// restrictions are a namespace's limits and read-only state, against which each command is checked. The sessions of a writable
// namespace without limits have nil restrictions.
type restrictions struct {
	shard    *shardState
	readOnly bool
	limits   tenant.Limits   // With the shard's share of the hard limits on keys and bytes.
	hard     eviction.Limits // The hard limits on keys and bytes.
	// counted is true if there is a hard limit on the number of keys or on stored bytes.
	counted bool
	evicts  bool // The namespace has an eviction policy.
}

// newRestrictions returns the restrictions of a shard of ns, or nil if it has none.
func (st *shardState) newRestrictions(ns *tenant.Namespace, shard placement.Shard) *restrictions {
	r := &restrictions{readOnly: ns.ReadOnly, shard: st}
	if ns.Limits != nil {
		r.limits, r.hard = *ns.Limits, eviction.LimitsOf(ns.Limits, shard.Slots)
		r.limits.Keys.Hard, r.limits.Bytes.Hard = shard.Slots.Share(r.limits.Keys.Hard), shard.Slots.Share(r.limits.Bytes.Hard)
		r.counted = r.limits.Keys.Hard != 0 || r.limits.Bytes.Hard != 0
		r.evicts = r.counted && eviction.Enabled(ns)
	}
	if !st.marginCeiling.Load().computedFor(&r.limits) { // The limits may return, with another usage.
		st.marginCeiling.Store(nil)
	}
	if ns.Limits == nil && !ns.ReadOnly {
		return nil
	}
	return r
}

// quotaReservation is the part of a shard's key and byte quota that a batch has reserved for its writes. Other
// batches can't use that quota until the batch ends.
type quotaReservation struct {
	stats       *shardState
	keys, bytes int64
	// grown is how many bytes the transaction adds to the namespace, and size is the transaction's own size. Both are
	// as of the last measurement by extendToActual or replaceEstimates.
	grown, size int64
	optional    int64 // The bytes that were reserved to spread collections that could have stayed packed.
	refused     usage // What the last refused command would have added.
	// overdrawn is set while a MULTI, a script or a measured command (roomState.measure) writes without
	// reserving quota. checkFinalQuota checks and reserves the real growth at its end.
	overdrawn bool
	exchanged bool // The batch has run a command with family.Spec.Exchange, such as UNFLUSH.
	waiting   bool // The reservation belongs to a roomState, not to a batch.
}

// add changes the reservation by the given amounts, which may be negative.
func (r *quotaReservation) add(keys, bytes int64) {
	r.stats.reservedKeys.Add(keys)
	r.stats.reservedBytes.Add(bytes)
	if r.waiting {
		r.stats.waitingKeys.Add(keys)
		r.stats.waitingBytes.Add(bytes)
	}
	r.keys, r.bytes = r.keys+keys, r.bytes+bytes
}

// replaceEstimates replaces the estimates of the batch's earlier commands with their real growth, which it returns. next is the
// estimate of the command that is about to run, and stays reserved.
func (r *quotaReservation) replaceEstimates(tx *store.Tx, next usage) store.Counters {
	grown := tx.CounterGrowth()
	r.grown, r.size = grown.Bytes, int64(tx.Size())
	r.add(max(grown.Keys, 0)+next.Keys-r.keys, max(grown.Bytes, 0)+next.Bytes-r.bytes)
	return grown
}

// extendToActual extends the reservation if the batch has added more bytes than estimated, as happens when a command stores data
// that isn't in its arguments. A transaction can't add more than its own size, so the exact growth rarely needs to be
// computed.
func (r *quotaReservation) extendToActual(tx *store.Tx) {
	size := int64(tx.Size())
	if r.grown+size-r.size <= r.bytes {
		return
	}
	r.grown, r.size = tx.CounterGrowth().Bytes, size
	if more := r.grown - r.bytes; more > 0 {
		r.add(0, more)
	}
}

// release returns the reserved quota. By now the batch's writes must be included in the namespace's counters, or
// discarded.
func (r *quotaReservation) release() {
	if r.stats != nil {
		r.add(-r.keys, -r.bytes)
		if c := r.stats.cache.Load(); c != nil {
			c.SignalQuotaReleased()
		}
		*r = quotaReservation{}
	}
}

// checkLimitsOnce is like checkLimits, but doesn't charge the rates if a discarded batch has done so.
func (sc *scratch) checkLimitsOnce(s *Session, p *planned, cmd *redcon.Command) {
	if s.sequence.WasCharged() {
		s.request.ratesCharged = true
	}
	sc.checkLimits(s, p, cmd)
	s.request.ratesCharged = false
	if p.kind != kindRefused && !s.multi.running { // A transaction's commands were charged when they were queued.
		s.sequence.MarkCharged()
	}
}

// checkLimits checks a planned command against the namespace's limits and read-only state, and marks the command as
// refused if it violates them.
func (sc *scratch) checkLimits(s *Session, p *planned, cmd *redcon.Command) {
	refusal := noRefusal
	switch {
	case p.limitsChecked: // The batch was split and is being retried. The rates are already charged.
	case p.kind == kindQueue: // The other limits are checked when EXEC executes the command.
		refusal = s.ns.restrictions.chargeRates(s, p.cmd, cmd, sc.nowNS)
	default:
		refusal = s.ns.restrictions.checkCommand(s, p.cmd, cmd, sc.nowNS)
	}
	p.limitsChecked = true
	if refusal == "" && p.kind == kindData {
		// A MULTI or a script with a batch of its own may run for long. Quota that it reserved would make other
		// writers wait, or fail, for all that time.
		if s.ns.restrictions.counted && s.multi.running && !sc.ctx.shared && p.cmd.addsData() && !sc.tx.Importing() {
			sc.reserved.stats, sc.reserved.overdrawn = s.ns.shard.shardState, true
		}
		refusal = s.ns.restrictions.checkAndReserveQuota(sc, s.ns.state, s.DB, p.cmd, cmd.Args)
		if isQuotaError(refusal) && !sc.reserved.overdrawn {
			refusal = sc.handleQuotaShortage(s, p.cmd, refusal)
		}
	}
	// MULTI is never refused, because the rest of a pipelined transaction would then be executed command by command.
	if refusal != "" && p.cmd.Kind != family.KindMulti {
		triedAgain := sc.ctx.shared && s.multi.running // A transaction or script gets its error in a batch of its own.
		if refusal != errNSReadOnly && !triedAgain {
			s.ns.state.countRefusal(refusal)
		}
		p.kind, p.refusal = kindRefused, string(s.ns.shard.explainRefusal(refusal))
	}
}

// checkCommand checks the read-only state, the value size and the rates. It leaves out the key and byte quotas, which
// only the primary can check.
func (r *restrictions) checkCommand(s *Session, cmd *command, c *redcon.Command, now int64) Error {
	if cmd.Flags&family.FlagWrite != 0 {
		if r.readOnly {
			return errNSReadOnly
		}
		if cmd.addsData() {
			if refusal := r.checkValueSize(s.ns.state, c.Args[1:]); refusal != "" {
				return refusal
			}
		}
	}
	return r.chargeRates(s, cmd, c, now)
}

// chargeRates charges a command to the namespace's rate limiters, and returns an error if a rate is exceeded.
func (r *restrictions) chargeRates(s *Session, cmd *command, c *redcon.Command, now int64) Error {
	if s.request.ratesCharged {
		s.request.ratesCharged = false // The batch's later commands have yet to be charged.
		return noRefusal
	}
	if !s.paysRatesFor(cmd, len(c.Raw)) {
		return noRefusal
	}
	l, st := &r.limits, s.ns.state
	switch {
	case l.OutBytes.Hard != 0 && !st.rates.OutBytes.HasCapacity(now):
		return errLimitOut
	case l.Commands.Hard != 0 && !st.rates.Commands.TryCharge(1, l.Commands.Hard, now):
		return errLimitCalls
	case l.InBytes.Hard != 0 && !st.rates.InBytes.TryCharge(len(c.Raw), l.InBytes.Hard, now):
		return errLimitIn
	}
	return noRefusal
}

// countRefusal counts a command that a limit has refused.
func (st *namespaceState) countRefusal(refusal Error) {
	switch refusal {
	case errLimitCalls, errLimitIn, errLimitOut:
		st.counters.Add(stats.Limited, 1)
	default:
		st.counters.AddQuotaRefusals(1)
	}
}

// paysRatesFor reports whether a command of size bytes is charged to the rate limits now.
func (s *Session) paysRatesFor(cmd *command, size int) bool {
	switch {
	case !s.kind.has(countsTowardsUsage), s.prepaid: // A forwarded command was charged on the client's node.
		return false
	case s.block.waiter.Load() != nil, s.room.active, s.multi.running: // The command was charged when it arrived.
		return false
	case s.multi.open && (cmd.isExec() || cmd.Kind == family.KindDiscard): // The queued commands have been charged.
		return false
	}
	return !cmd.exemptFromRateLimits(size)
}

// refuseAdding handles a batch that failed because the disk is full. It marks the commands that add data as refused. It
// reports whether the batch should be retried with the remaining commands, which read or free space. A MULTI
// transaction fails as a whole. frees is true if the failed batch had no command that adds data.
func refuseAdding(parts []batchPart, frees bool) bool {
	others := 0
	for i := range parts {
		for k := range parts[i].plan {
			if p := &parts[i].plan[k]; p.kind == kindData && !p.cmd.needsDiskSpace() {
				others++
			}
		}
	}
	if frees || others == 0 || len(parts) == 1 && parts[0].isMulti { // A retry would not help.
		return false
	}
	for i := range parts {
		for k := range parts[i].plan {
			if p := &parts[i].plan[k]; p.kind == kindData && p.cmd.needsDiskSpace() {
				p.kind, p.refusal = kindRefused, string(errDiskFull)
			}
		}
	}
	return true
}

// exemptFromRateLimits reports whether a request of size bytes for this command is exempt from the rate limits. A large ECHO
// is not exempt, because its reply is large too. Commands that are allowed without a token are exempt at any size,
// because they belong to no namespace. SCRIPT KILL and FUNCTION KILL are exempt so that a tenant whose scripts have
// exhausted a rate can still stop them.
func (c *command) exemptFromRateLimits(size int) bool {
	if c.has(family.TraitNoRateLimit) {
		return true
	}
	return c.Group == freeGroup && c.Flags&family.FlagPaid == 0 && (size <= freeBytes || c.Scope == family.ScopeConnection)
}

// valueBytesMax returns the maximum length to which a write may grow a string. 0 means that only Redis' limit applies.
func (r *restrictions) valueBytesMax() int64 {
	if r == nil {
		return 0
	}
	return int64(min(r.limits.ValueBytes.Hard, math.MaxInt64))
}

func (r *restrictions) checkValueSize(st *namespaceState, args [][]byte) Error {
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
		st.usage.NoteLargeValue()
	}
	return noRefusal
}

// checkAndReserveQuota reserves quota for the keys and bytes that a command may add, or returns an error if the namespace has too
// little left. The caller holds the batch's locks.
func (r *restrictions) checkAndReserveQuota(sc *scratch, st *namespaceState, db int, cmd *command, args [][]byte) Error {
	switch {
	case cmd.Grows != nil && (r.counted || r.limits.ValueBytes != tenant.Limit{}):
		bytes, names := cmd.Grows(&sc.tx, db, args)
		if refusal := r.checkValueSize(st, names); refusal != noRefusal || bytes == 0 || !r.counted {
			return refusal
		}
		return r.reserve(sc, db, cmd, args, 0, bytes+sc.spreadGrowth(db, cmd, args))
	case r.counted && cmd.Exchange != nil:
		keys, bytes, ok := cmd.Exchange(&sc.tx, args)
		if ok {
			sc.reserved.stats, sc.reserved.exchanged = r.shard, true
		}
		if keys > 0 || bytes > 0 {
			return r.reserve(sc, db, cmd, args, keys, bytes)
		}
	case r.counted && cmd.addsData() && (cmd.Prepaid == nil || !cmd.Prepaid(&sc.tx, db, args)):
		keys, bytes := sc.estimateGrowth(db, cmd, args)
		return r.reserve(sc, db, cmd, args, keys, bytes)
	}
	return noRefusal
}

// estimateGrowth estimates the most keys and bytes that a command will add. The bytes can be too low for a large sorted
// set, which stores each member in two rows. quotaReservation.extendToActual corrects the estimate afterwards.
func (sc *scratch) estimateGrowth(db int, cmd *command, args [][]byte) (keys, bytes int64) {
	if !cmd.CountsKeys {
		sc.positions = cmd.Keys.Positions(args, sc.positions[:0])
		keys = int64(len(sc.positions))
	}
	bytes = int64(argumentsSize(args[1:], argumentOverhead))
	if cmd.Unsent != nil {
		made, more := cmd.Unsent(&sc.tx, db, args)
		keys, bytes = keys+made, bytes+more
	}
	return keys, bytes + sc.spreadGrowth(db, cmd, args)
}

// reserve reserves quota for the keys and bytes that a command is expected to add. An amount is negative if the command
// frees space. That helps this command to pass the check, but other batches can't use the freed quota yet, because the
// command may still fail.
func (r *restrictions) reserve(sc *scratch, db int, cmd *command, args [][]byte, keys, bytes int64) Error {
	if sc.reserved.overdrawn {
		// Large values go to the disk before the commit, so the memory budget doesn't bound them.
		if !r.evicts && sc.tx.CounterGrowth().Bytes-sc.reserved.optional+bytes > r.hard.Max().Plus(r.quotaMargin()).Bytes {
			return family.ErrLimitBytes
		}
		return noRefusal
	}
	sc.reserved.stats = r.shard
	sc.reserved.extendToActual(&sc.tx)
	sc.reserved.add(max(keys, 0), max(bytes, 0))
	// Read the reservations before the counters. A batch releases its reservation only after its writes are counted, so
	// in this order no write is missed.
	k, b := r.shard.reservedKeys.Load(), r.shard.reservedBytes.Load()
	sum := sc.ctx.NS.Counters()
	if r.checkKeyAndByteLimits(sum, k, b) == noRefusal {
		return noRefusal
	}
	// The batch may have used less than it has reserved, for example by writing one key twice. Check again with its
	// actual growth.
	others, otherBytes := k-sc.reserved.keys, b-sc.reserved.bytes
	grown := sc.reserved.replaceEstimates(&sc.tx, usage{Keys: max(keys, 0), Bytes: max(bytes, 0)})
	more := otherBytes + bytes + grown.Bytes
	refusal := r.checkKeyAndByteLimits(sum, others+keys+grown.Keys, more)
	if refusal == errLimitKeys { // Keys that already exist don't count as new.
		if keys > 0 && !cmd.CountsKeys {
			there := keys - sc.countMissingKeys(db, args)
			sc.reserved.add(-there, 0)
			keys -= there
		}
		if keys > 0 {
			refusal = r.checkKeyAndByteLimits(sum, others+keys+grown.Keys, more)
		} else { // The command adds no key, so the key limit doesn't apply.
			refusal = r.checkByteLimit(sum, more)
		}
	}
	if refusal != noRefusal {
		sc.reserved.refused = usage{Keys: max(keys, 0), Bytes: max(bytes, 0)}
		sc.reserved.add(-max(keys, 0), -max(bytes, 0))
	}
	return refusal
}

// countMissingKeys returns how many of the keys at sc.positions don't exist.
func (sc *scratch) countMissingKeys(db int, args [][]byte) (n int64) {
	d := sc.tx.DB(db)
	for _, at := range sc.positions {
		if _, ok := sc.tx.Get(d, args[at]); !ok {
			n++
		}
	}
	return n
}

func (r *restrictions) checkKeyAndByteLimits(now store.Counters, keys, bytes int64) Error {
	if l := r.limits.Keys.Hard; l != 0 && exceeds(now.Keys, keys, l) {
		return errLimitKeys
	}
	return r.checkByteLimit(now, bytes)
}

func (r *restrictions) checkByteLimit(now store.Counters, bytes int64) Error {
	if l := r.limits.Bytes.Hard; l != 0 && exceeds(now.Bytes, bytes, l) {
		return family.ErrLimitBytes
	}
	return noRefusal
}

// exceeds reports whether now+more is greater than bound.
func exceeds(now, more int64, bound uint64) bool { return now+more > 0 && uint64(now+more) > bound }

// checkLimitsBeforeForward checks the namespace's limits for commands that a replica is about to forward. It returns the commands
// that precede the first refused command, and the error for that command. The key and byte quotas are left to the
// primary.
func (e *Executor) checkLimitsBeforeForward(s *Session, plan []planned, cmds []redcon.Command) ([]redcon.Command, Error) {
	now := e.env.Clock().UnixNano()
	for i := range cmds {
		if refusal := s.ns.restrictions.checkCommand(s, plan[i].cmd, &cmds[i], now); refusal != "" {
			if i == 0 && refusal != errNSReadOnly {
				s.ns.state.countRefusal(refusal)
			}
			return cmds[:i], refusal
		}
	}
	return cmds, noRefusal
}
