package route

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The errors of a request, besides a family.Error and those of Client.Wait.
var (
	// ErrUnknown means that a write or a blocking command may or may not have been executed.
	ErrUnknown = errors.New("the outcome is unknown")
	// ErrWatchLost means that a transaction was not executed, because the session that watched its keys has ended.
	ErrWatchLost = errors.New("the watched keys are lost")
	// ErrMemory means that a request has changed nothing, and that the client has no memory left for its reply.
	ErrMemory = errors.New("the reply is too large")
)

// Client is the session whose commands a Router executes.
type Client interface {
	// Open starts a routed session on a node of a group. A family.Error is final, and other errors are retried.
	Open(ctx context.Context, v *tenant.View, group uint32, node string) (*multiplex.Stream, error)
	// View returns the newest view, and a channel that is closed when there may be a newer one.
	View() (*tenant.View, <-chan struct{})
	// Wait calls until with a context that ends when the client may wait no longer, and returns the reason. blocked is true
	// if the wait is for the reply to a blocking command.
	Wait(ctx context.Context, blocked bool, until func(context.Context) error) error
	// Gone reports whether the client has disconnected.
	Gone() bool
	// MayAllocate reports whether the Router may use n more bytes than Router.Bytes returns.
	MayAllocate(n int) bool
	// Answer receives the reply or the error of each request, in order. The reply is valid during the call.
	Answer(index int, reply []byte, err error)
	// FlushIfLarge is called between two answers. It may send the replies so far, and wait for the client to read them.
	FlushIfLarge()

	// Any goroutine may call the other methods, and they must not block.

	// Invalidate removes keys from the client's cache, or all keys if keys is nil.
	Invalidate(keys [][]byte)
	// InvalidationsLost reports the end of a routed session that has tracked keys.
	InvalidationsLost()
	// ChargeScript charges the commands that a script has called to the namespace's rates.
	ChargeScript(*atollpb.RouteNotice)
}

// Request is a command or a whole transaction.
type Request struct {
	Args    [][]byte
	Encoded []byte     // Args in RESP, or nil.
	Queued  [][][]byte // For EXEC: MULTI and the queued commands.
	// Rule says how the request is divided among the shards. If it is nil, the request goes to the shard of Slot.
	Rule   *Rule
	Slot   int
	Script *script.Script // The script that EVALSHA names.

	Writes, Blocks, Watches bool
}

// Config configures a Router.
type Config struct {
	Namespace   uint64
	NodeID      string
	Group       uint32
	Cursors     func() *family.Cursors
	HoldTimeout time.Duration // How long a request is retried.
	Clock       func() time.Time
	// Written has the groups to which the client has sent writes, each with the epoch of the first write. WAIT sets that to 0
	// once it has reported a later epoch. The Router updates it.
	Written map[uint32]uint64
}

// Router routes the commands of one session in one namespace. Only the session's goroutine may use it. Bytes, Unwatch,
// EndSessions and Close may be called on a nil Router.
type Router struct {
	cfg      Config
	client   Client
	links    map[uint32]*link // By group.
	buffered atomic.Int64     // The memory of the links and their input, in bytes.
	attempts uint64
	timer    *time.Timer
	notifier notifier

	// watching is the link that watches the client's keys. watchLost is true if another link has watched some of them.
	watching  *link
	watchLost bool
	// holdsRead is true once the current round has held back a reply that the client may cache. An invalidation then sets
	// overtaken.
	holdsRead, overtaken atomic.Bool

	// broadcastGap is true from the end of sessions in BCAST mode until the next round, which must replace them. The cache is then
	// invalidated again, because the client may have filled it through other connections.
	broadcastGap bool

	trackReads tracking.Mode // The default mode.

	round round
}

// New returns a Router. The caller must call Close.
func New(client Client, c Config) *Router {
	return &Router{cfg: c, client: client, links: make(map[uint32]*link), timer: time.NewTimer(slowReply)}
}

// RoundBytesMax limits the size of a round's requests, unless there is only one. They then fit into the window of a stream. Otherwise the
// Router would have to buffer the replies to the first requests until it has sent the last.
const RoundBytesMax = 128 << 10

// Add appends a request to the next round. A request without keys, a transaction, and a request that blocks or watches
// must have a round of its own.
func (r *Router) Add(q Request) {
	r.round.calls = append(r.round.calls, call{Request: q, index: len(r.round.calls)})
}

// Run executes the requests that were added, and answers all of them. v is the view that has admitted them. If ownShards
// is true, commands without keys cover only the shards of this node's group.
func (r *Router) Run(ctx context.Context, v *tenant.View, s Settings, ownShards bool) {
	r.start(ctx, v, s, ownShards)
	r.Finish(ctx)
}

// start divides the requests, and begins the first attempt.
func (r *Router) start(ctx context.Context, v *tenant.View, s Settings, ownShards bool) {
	o := &r.round
	o.Router, o.ctx, o.settings, o.ownShards = r, ctx, s, ownShards
	o.view, o.ns = v, v.Namespace(r.cfg.Namespace)
	for i := range o.calls {
		o.begin(&o.calls[i])
	}
	o.send()
}

// Finish is the second half of Run. It follows Start.
func (r *Router) Finish(ctx context.Context) {
	o := &r.round
	o.ctx = ctx
	if t := r.notifier.timer; t != nil {
		t.Stop()
	}
	for _, l := range o.used {
		if l.unsent != nil {
			l.transmit(l.unsent)
			l.unsent = nil
		}
	}
	o.run()
	if r.holdsRead.Swap(false) && r.overtaken.Swap(false) {
		r.client.Invalidate(nil)
	}
	if r.broadcastGap {
		r.broadcastGap = false
		r.client.Invalidate(nil)
	}
	for _, l := range o.used {
		l.release()
	}
	*o = round{calls: emptied(o.calls), parts: emptied(o.parts), used: emptied(o.used)}
}

// emptied clears a list for the next round, and keeps its memory unless it is long.
func emptied[T any](list []T) []T {
	if cap(list) > 64 {
		return nil
	}
	return slices.Delete(list, 0, len(list))
}

// BlockedArgs returns the arguments with which the current round's blocking command must be repeated.
func (r *Router) BlockedArgs() [][]byte { return r.round.calls[0].Args }

// Unwatch forgets the client's watched keys.
func (r *Router) Unwatch() {
	if r != nil && r.watching != nil {
		r.watching.unwatch = true
		r.watching, r.watchLost = nil, false
	}
}

// Bytes returns the Router's memory in bytes.
func (r *Router) Bytes() int {
	if r == nil {
		return 0
	}
	o := &r.round
	return int(r.buffered.Load()) + o.heldBytes + cap(o.calls)*int(unsafe.Sizeof(call{})) + cap(o.parts)*int(unsafe.Sizeof(part{}))
}

// Close ends all routed sessions.
func (r *Router) Close() {
	if r == nil {
		return
	}
	for _, l := range r.links {
		l.discard()
	}
}

// EndSessions ends all routed sessions between two rounds, and invalidates the client's cache if they have tracked keys. Later
// requests open new sessions.
func (r *Router) EndSessions() {
	if r == nil {
		return
	}
	invalidate := false
	for _, l := range r.links {
		tracked := l.discard()
		if tracked {
			invalidate = true
			r.broadcastGap = r.broadcastGap || l.broadcasts()
		}
	}
	if invalidate {
		r.client.Invalidate(nil)
	}
}

// EndBroadcasts ends the routed sessions that are in BCAST mode, for a client that no longer is. It spares a session that watches
// keys, and then returns false.
func (r *Router) EndBroadcasts() (all bool) {
	all = true
	for _, l := range r.links {
		switch {
		case !l.broadcasts():
		case l == r.watching:
			all = false
		default:
			l.discard()
		}
	}
	return all
}

// mayAllocate reports whether the client has n more bytes. If not, the round sends nothing more.
func (r *Router) mayAllocate(n int) bool {
	if r.round.heldBytes+n < bufferBytesKept || r.client.MayAllocate(n) {
		return true
	}
	r.round.stopped = ErrMemory
	return false
}

func (r *Router) noteInvalidation() {
	if r.holdsRead.Load() {
		r.overtaken.Store(true)
	}
}

// MapVersion returns a number that changes when a shard of the namespace is split or moved, or gets a new primary. It is 0
// for a namespace with one shard.
func MapVersion(v *tenant.View, namespace uint64) (version uint64) {
	if ns := v.Namespace(namespace); ns != nil && ns.Sharded() {
		for _, s := range ns.ActiveShards() {
			version = (version*1000003+uint64(s.ID)+s.Placement.GetPlacedBy())*1000003 + v.Group(s.Owner()).GetEpoch()
		}
	}
	return version
}
