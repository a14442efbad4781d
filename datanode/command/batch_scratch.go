package command

import (
	"sync"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/command/internal/handler/searchcmd"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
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
	effects         batchEffects
	cursors         searchcmd.Journal
	published       []pubsub.Pending // The messages of the batch's transactions and scripts. They are delivered after the commit.
	messages        messageCost
	inShardBatch    bool // The scratch belongs to a shardBatch.
	batchWork
}

// batchWork is a batch's state for the budget of work (batch_interrupt.go).
type batchWork struct {
	work        *work.Budget  // Nil if the requests have no budget.
	yielding    work.Budget   // Takes its place in the transaction then.
	ownWork     work.Budget   // What work usually points to.
	timeSlice   time.Duration // If not zero, the batch ends once its requests have together used this much.
	currentPart int           // The index of the part whose commands are being called.
}

// limitWork gives each request of the following batches a budget.
func (w *batchWork) limitWork(e *Executor) {
	if w.ownWork.Clock == nil {
		w.ownWork.Clock = e.budgetClock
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
		l.sc = emptyScratches.Get().(*scratch)
	}
	return l.sc
}

// emptyScratches saves short-lived connections, and those that leave an event loop for one request, their largest allocation.
var emptyScratches = sync.Pool{New: func() any { return new(scratch) }}

// free frees the scratch and its buffers.
func (l *lazyScratch) free() {
	if l.sc != nil {
		*l.sc = scratch{}
		emptyScratches.Put(l.sc)
		l.sc = nil
	}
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
