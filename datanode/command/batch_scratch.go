package command

import (
	"errors"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/internal/blocking"
	"github.com/atolldb/atoll/datanode/command/internal/eviction"
	"github.com/atolldb/atoll/datanode/command/internal/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/searchcmd"
	"github.com/atolldb/atoll/datanode/command/internal/stats"
	"github.com/atolldb/atoll/datanode/command/internal/tracking"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/work"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/tidwall/redcon"
)

// scratch holds the working state of a batch. It is reused from batch to batch, so that a command allocates nothing.
type scratch struct {
	tx        store.Tx
	admission placement.Admission // The placement under which tx was admitted.
	ctx       Ctx
	candidate candidate
	preloader preloader
	parts     [1]batchPart // The session's commands, if the batch serves a single session.
	hashes    []uint64
	positions []int
	spare     []byte // Temporary buffer of replaceReplies.
	diskReads int    // Number of reads that waited for the disk since the Batcher reset the count.
	dependsOn uint64 // Index of the log entry that must commit before the last batch's replies are sent, or 0.
	// hadNoWrite is true if a batch shared by several connections has written nothing since the Batcher reset this
	// field. As for a read, the node must then confirm that it is still the primary before it sends the replies.
	hadNoWrite bool
	// crossConnection is set for a Batcher's batches. They don't wait until their writes are durable. Instead awaitIndex
	// receives the index of the log entry that the replies depend on, and the caller does the waiting.
	crossConnection bool
	awaitIndex      uint64
	onWait          func() // If not nil, the store calls this before the transaction has to wait.
	blocking        blocking.Batch[blockedCall]
	events          datatype.Events
	changes         tracking.Changes
	nowNS           int64 // Start of the batch in Unix nanoseconds. It is only set if a session has limits.
	reserved        quotaReservation
	margin          marginUse
	timing          batchTiming
	refill          *eviction.Cache  // The cache in which the event loop evicts after the batch, if it is short of room.
	script          *scriptCall      // State of the last script call, reused by the next call.
	multiShard      *multiShardBatch // Set while the commands of such a batch are called.
	waiterCall      *waiterCall
	denials         []pendingDenial
	cursors         searchcmd.Journal
	published       []pubsub.Pending // The messages of the batch's transactions and scripts. They are delivered after the commit.
	batchWork
}

// batchWork is a batch's state for the budget of work (batch_interrupt.go).
type batchWork struct {
	work        *work.Budget  // Nil if the requests have no budget.
	ownWork     work.Budget   // What work usually points to.
	timeSlice   time.Duration // If not zero, the batch ends once its requests have together used this much.
	currentPart int           // The index of the part whose commands are being called.
}

// limitWork gives each request of the following batches a budget.
func (w *batchWork) limitWork(e *Executor) {
	if w.ownWork.Clock == nil {
		w.ownWork.Clock = e.elapsed
	}
	w.ownWork.Used = 0
	w.work = &w.ownWork
}

// timeSliceIsUp reports whether the remaining requests must wait for the event loop's next iteration.
func (w *batchWork) timeSliceIsUp() bool {
	return w.timeSlice != 0 && w.work.Used >= w.timeSlice
}

// lazyScratch is a session's own scratch. It is allocated on first use, because a session in an event loop needs none, and it would
// be more than half of an idle session's memory.
type lazyScratch struct{ sc *scratch }

func (l *lazyScratch) get() *scratch {
	if l.sc == nil {
		l.sc = new(scratch)
	}
	return l.sc
}

// memoryBytes returns the size of the buffers that batches have grown.
func (l *lazyScratch) memoryBytes() int {
	sc := l.sc
	if sc == nil {
		return 0
	}
	return sc.events.BufferBytes() + sc.tx.RetainedBytes() + cap(sc.spare) + sc.changes.Bytes() +
		cap(sc.parts[0].plan)*int(unsafe.Sizeof(planned{})) + (cap(sc.hashes)+cap(sc.positions))*int(unsafe.Sizeof(0))
}

// batchPart holds one session's commands in a batch, including commands that will only get an error reply.
type batchPart struct {
	session    *Session
	cmds       []redcon.Command
	plan       []planned // The plan for a prefix of cmds.
	keys       int       // Number of keys in the planned commands, counted by buildTxOptions.
	replyStart int       // Offset in the session's reply buffer at which the part's replies begin.
	done       int       // Number of planned commands that have been called.
	callsMax   int       // Maximum number of commands to call, or 0 for all.
	// isMulti is true if the commands are a MULTI/EXEC transaction. They then take effect together or not at all, and
	// their replies form one array.
	isMulti bool
	caching bool          // Whether CLIENT CACHING was in effect when the batch began.
	took    time.Duration // The part's share of the batch's duration.

	// The remaining fields are only used by a Batcher.
	number       int              // The session's position in the order of the iteration's offers.
	offered      []redcon.Command // All commands that were offered, beginning with those in cmds, or with their EXEC.
	answered     int              // The number of commands in offered that have their replies.
	exec         planned          // The plan for EXEC, if isMulti is true.
	watchChanged bool             // The transaction executes nothing, because a watched key has changed.
	finalErr     error            // The error of a transaction that can't be tried again, because its connection is closing.
}

// beginBatch prepares the context that the commands of a batch share.
func (e *Executor) beginBatch(sc *scratch, parts []batchPart, handle StoreHandle) {
	for i := range parts {
		if parts[i].session.ns.restrictions != nil {
			sc.nowNS = e.env.Clock().UnixNano()
			break
		}
	}
	for i := range parts {
		part := &parts[i]
		part.replyStart = part.session.Out.Len()
		part.done = 0
		part.caching = part.session.tracking.Caching
	}
	sc.margin = marginUndecided
	sc.ctx = Ctx{Env: e.env, ex: e, handle: handle, scratch: sc, crossConnection: sc.crossConnection}
	sc.ctx.shared = sc.ctx.crossConnection || len(parts) > 1 || len(parts[0].plan) > 1 && !parts[0].isMulti
	sc.ctx.Ctx.Env, sc.ctx.Client = &e.env.Data, &sc.ctx
}

// endBatch adds the batch's keyspace hits and misses to the statistics, and ends the batch's transaction, if any, which
// releases the locks. st is nil for a session without a namespace. err is the batch's result.
func (sc *scratch) endBatch(st *namespaceState, err error) {
	sc.published = nil
	if st != nil {
		if err == nil {
			st.counters.CountLookups(&sc.ctx.Looks)
		}
		if n := sc.ctx.Limited; n > 0 && !errors.Is(err, errSplit) {
			st.counters.Add(stats.Limited, uint64(n))
		}
	}
	if sc.ctx.Tx == nil {
		return
	}
	sc.finishWaiters(err)
	sc.cursors.End(err == nil)
	sc.diskReads += sc.tx.SlowReads()
	sc.dependsOn = sc.tx.DependencyIndex()
	sc.reserved.release() // Before the locks, or the next writer of these keys could be refused for quota that is free.
	sc.tx.End()
	sc.trimKeyBuffers()
}
