package store

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store/internal/disk/pacer"
	"github.com/cockroachdb/pebble/v2"
)

const (
	// During a flush, the active write buffer may exceed its size by 1/overflowShare. Heavy writers have almost stopped by then,
	// so that room is left for the other tenants.
	overflowShare = 8
	// Once that buffer is three quarters full, writers may take its remaining room in bufferFillTime, which slows them more and more.
	bufferFillTime   = 10 * time.Millisecond
	overflowFillTime = 16 * time.Second // The same, for the room beyond its size.
	// These are the parts of a write buffer that may always be written in a second, and that may be written in a burst.
	trickleShare = 256
	burstShare   = 64

	// Writes are limited from paceSublevels in L0. At evenSublevels the limit is one write buffer a second, and each
	// sublevel divides it by sublevelFactor. L0 thus settles where the limit equals the speed of the compactions.
	paceSublevels  = 12
	evenSublevels  = 17
	sublevelFactor = 1.7
	// On a nearly full disk the limits apply this many sublevels earlier, since the compaction of a deep L0 needs more space.
	nearlyFullSublevels = 8

	// On a full disk, writers may take the space above paceFloor times the reserve in spaceFillTime, and always
	// 1/spaceTrickleShare of the reserve in a second. Even an overwrite needs space until it is compacted.
	paceFloor         = 0.625
	spaceFillTime     = 4 * time.Second
	spaceTrickleShare = 512

	// A waiting writer checks for a change of the role after at most paceStep.
	paceStep = 50 * time.Millisecond
	// A wait of paceLogWait is logged, at most once in paceLogSeconds.
	paceLogWait    = 10 * time.Millisecond
	paceLogSeconds = 60
)

// writePace turns the store's backlog into the limits of a pacer.Pacer.
type writePace struct {
	*pacer.Pacer
	bufferBytes float64
	waited      atomic.Int64 // The total wait of all writers, as a time.Duration.
	loggedAt    atomic.Int64 // In Unix seconds.
}

func (p *writePace) init(bufferBytes int) {
	p.Pacer = pacer.New(bufferBytes / burstShare)
	p.bufferBytes = float64(bufferBytes)
}

// observeBuffer limits the writers once the active write buffer, which holds bytes, is nearly full. It is called only
// while an older buffer waits for its flush.
func (p *writePace) observeBuffer(bytes, bytesMax int) {
	if bytes > bytesMax*3/4 {
		room := float64(bytesMax - bytes)
		overflowRoom := room + float64(bytesMax)/overflowShare
		p.SetLimit(pacer.Flush, max(room/bufferFillTime.Seconds(), overflowRoom/overflowFillTime.Seconds(), p.bufferBytes/trickleShare))
	}
}

func (p *writePace) observeFlushEnd() { p.SetLimit(pacer.Flush, pacer.Unlimited) }

func (p *writePace) observeTables(m *pebble.Metrics, nearlyFull bool) {
	limit := float64(pacer.Unlimited)
	sublevels := m.Levels[0].Sublevels
	if nearlyFull {
		sublevels += nearlyFullSublevels
	}
	sublevels = min(sublevels, sublevelsMax)
	if sublevels >= paceSublevels && willCompact(m) {
		limit = p.bufferBytes * math.Pow(sublevelFactor, float64(evenSublevels-sublevels))
	}
	p.SetLimit(pacer.Compaction, limit)
}

func (p *writePace) observeSpace(free, reserve uint64) {
	limit := float64(pacer.Unlimited)
	if free < reserve {
		room := float64(free) - paceFloor*float64(reserve)
		limit = max(room/spaceFillTime.Seconds(), float64(reserve)/spaceTrickleShare)
	}
	p.SetLimit(pacer.Space, limit)
}

// mustWait reports whether a transaction has to wait before it begins.
func (p *writePace) mustWait(n *Namespace, opts *TxOptions) bool {
	if !opts.Write || !p.Active() {
		return false
	}
	if opts.background || opts.unpaced {
		return false
	}
	if expectsRefusal(n, opts.Bytes, opts.Frees) {
		return false
	}
	return p.MustWait(n.tenant())
}

// expectsRefusal reports whether a full disk will probably refuse a write, which then shouldn't wait first. Only the commit shows
// whether a write shrinks its namespace, and is admitted after all, so the previous write serves as the forecast.
func expectsRefusal(n *Namespace, bytes int, frees bool) bool {
	return !frees && n.store.disk.refusesGrowth(n, int64(bytes)) && !n.lastWriteShrank.Load()
}

// wait delays a transaction that holds no locks yet. It charges the bytes in advance, so that the waiting writers begin one by one.
func (p *writePace) wait(n *Namespace, bytes int, frees bool) {
	began := time.Now()
	limit, cause := p.Limit()
	ticket := p.Charge(n.tenant(), bytes)
	for !p.Wait(ticket, paceStep) {
		if expectsRefusal(n, bytes, frees) || n.store.RoleChangeOrClosePending() {
			break
		}
	}
	waited := time.Since(began)
	p.waited.Add(int64(waited))
	last := p.loggedAt.Load()
	worthLogging := waited >= paceLogWait && began.Unix()-last >= paceLogSeconds
	if worthLogging && p.loggedAt.CompareAndSwap(last, began.Unix()) {
		n.store.opts.Logger.Info("slowing down the heaviest writers", "reason", cause.String(), "namespace_id", n.id, "bytes_per_second", int64(limit))
	}
}

// settle charges the bytes that a transaction has appended to the log, less what it has paid in advance.
func (p *writePace) settle(tx *Tx, bytes int) {
	if p.Active() {
		p.Charge(tx.ns.tenant(), bytes-tx.queue.prepaidBytes)
	}
	tx.queue.prepaidBytes = 0
}
