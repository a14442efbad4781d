package command

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// scratch is what is reused from run to run, so that a command allocates nothing.
type scratch struct {
	tx         store.Tx
	ctx        Ctx
	candidate  candidate
	parts      [1]batchPart // of a run of one session
	hashes     []uint64
	positions  []int
	spare      []byte  // replies that are being replaced
	diskReads  int     // reads that waited for the disk, since a Batcher looked
	dependsOn  uint64  // the entry that the replies of the last run on data rest on, or 0
	hadNoWrite bool    // since unsettled was set, a run has changed nothing: its replies are those of a read
	awaitIndex *uint64 // if not nil, gets the entry that the replies rest on; else the run itself waits until that is settled
	onWait     func()  // the Waits of its runs
	ready      []dbKey // that somebody waits for, and the run has written
	begun      int     // of ready
	// servedBytes are in the replies of served.
	servedBytes int
	served      []*waiter // by the run, if it is committed
	events      datatype.Events
	changes     changes
	listener    store.Listener // adds to changes
	nowNS       int64          // when the run began, in Unix nanoseconds
	reserved    quotaReservation
	script      *scriptCall // of a script that was called, for the next one
}

// batchPart is what one session has in a run: commands that passed the gates, or didn't.
type batchPart struct {
	session    *Session
	cmds       []redcon.Command
	plan       []planned // of the first commands
	keys       int       // that these name; lockPlan counts them
	replyStart int       // where its replies begin
	done       int       // how many of the planned commands were called
	callsMax   int       // of them are to be; 0: all
	// isMulti says that the commands are a transaction's: all of them happen or none, and they have one reply.
	isMulti bool
	// rest is what a common run leaves to the caller.
	rest []redcon.Command
}

// beginBatch prepares the context that the commands of a batch share.
func (e *Executor) beginBatch(sc *scratch, parts []batchPart, handle StoreHandle) {
	for i := range parts {
		if parts[i].session.ns.rules != nil {
			sc.nowNS = e.env.Clock().UnixNano()
			break
		}
	}
	for i := range parts {
		parts[i].replyStart, parts[i].done = parts[i].session.Out.Len(), 0
	}
	sc.ctx = Ctx{Env: e.env, ex: e, handle: handle, scratch: sc, crossConnection: sc.awaitIndex != nil}
	sc.ctx.shared = sc.ctx.crossConnection || len(parts) > 1 || len(parts[0].plan) > 1 && !parts[0].isMulti
	sc.ctx.Ctx.Env, sc.ctx.Client = &e.env.Data, &sc.ctx
}

// endBatch counts the batch's lookups, and ends its transaction if it has one, which releases the locks. st is nil
// for a session without a namespace, and err is the batch's result.
func (sc *scratch) endBatch(st *namespaceState, err error) {
	if st != nil {
		if err == nil {
			st.counters.countLookups(&sc.ctx.Looks)
		}
		if n := sc.ctx.Limited; n > 0 {
			st.counters.limited.Add(uint64(n))
		}
	}
	if sc.ctx.Tx == nil {
		return
	}
	sc.finishWaiters(err)
	sc.diskReads += sc.tx.SlowReads()
	sc.dependsOn = sc.tx.RestsOn()
	sc.tx.End()
	sc.reserved.release()
	sc.trim()
}
