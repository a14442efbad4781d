package command

import (
	"slices"
	"strings"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/tidwall/redcon"
)

// transaction holds a session's watched keys and the commands that it has queued since MULTI. EXEC executes the
// commands as one batch, which locks their keys and the watched keys and writes one log entry. If the server
// refuses one of the commands, before or while it runs, the whole transaction is refused. Only a command's own error,
// such as WRONGTYPE, appears inside EXEC's reply.
type transaction struct {
	open    bool // MULTI has been called.
	aborted bool // A command was refused since MULTI, so EXEC will fail.
	moved   bool // The transaction is aborted because its namespace has moved.
	resent  bool // EXEC was held by a move on another node, and has come here with the queued commands.
	running bool // EXEC is executing the commands.
	called  int  // The number of commands that an attempt at EXEC has called.
	cmds    []redcon.Command
	raw     chunk[byte]   // Memory for the contents of the queued arguments.
	args    chunk[[]byte] // Memory for the lists of queued arguments.
	flags   family.Flags  // Union of the queued commands' flags.
	traits  family.Traits // Union of their traits.
	writes  bool          // A queued command writes or publishes, so CLIENT PAUSE WRITE delays EXEC.
	bytes   int           // Memory used by cmds.
	// publishes is true if a queued command publishes a message.
	publishes bool
	watched   store.Watched
	// These are the slots of the queued commands and of the watched keys. They are also kept while there is one shard, which may be split.
	queuedSpan, watchedSpan slotspan.Span
	// primaryReplies is set on a replica that has forwarded the transaction. It has one element for each queued
	// command: the primary's reply, or nil if the replica must execute the command itself.
	primaryReplies [][]byte
	saves          bool // The transaction has a BGSAVE. The save starts after the commit, so that it includes all of the writes.
	// The remaining fields are used to undo the transaction's changes to the session if it fails.
	subscriptionChanges []pubsub.Change
	before              connSettings
	formerGrant         *tenant.Grant // The grant that an AUTH in the transaction has replaced, or nil.
	undone              bool          // The last attempt has failed.
}

// chunk hands out short slices of a longer one, so that queueing a command rarely allocates. Its length is the part in use.
type chunk[T any] []T

// The number of elements in a chunk doubles from chunkMin to chunkMax.
const chunkMin, chunkMax = 32, 2048

// take returns n unused elements.
func (c *chunk[T]) take(n int) []T {
	if n > chunkMax/8 { // It would leave too much of the previous chunk unused.
		return make([]T, n)
	}
	if len(*c)+n > cap(*c) {
		*c = make([]T, 0, max(n, chunkMin, min(2*cap(*c), chunkMax)))
	}
	from := len(*c)
	*c = (*c)[:from+n]
	return (*c)[from : from+n : from+n]
}

// committedOnPrimary reports whether the primary has already committed the transaction, so that this replica can't refuse it.
func (t *transaction) committedOnPrimary() bool { return t.primaryReplies != nil }

// queueGrowthMax limits the unused room for commands that a transaction reserves beyond what append would.
const queueGrowthMax = 16 << 10

// queuedArgOverhead is the memory that a queued argument uses in addition to its contents, in bytes.
const queuedArgOverhead = int(unsafe.Sizeof([]byte{}))

// memoryBytes returns the memory that the queued commands and the watched keys use, in bytes.
func (t *transaction) memoryBytes() int { return t.bytes + t.watched.Bytes() }

func (s *Session) beginMulti() {
	s.multi.open = true
	s.activity.queued.Store(1)
}

func (s *Session) noteWatchedSlots(watch *command, args [][]byte) {
	var span slotspan.Span
	s.addToSpan(&span, watch, args)
	s.multi.watchedSpan.Merge(&span)
}

func (s *Session) unwatch() {
	s.resetPrimarySession()
	s.route.router.Unwatch()
	s.multi.watched.Release()
	s.place.watchLost = false
	s.multi.watchedSpan = slotspan.Span{}
	s.activity.watchedKeys.Store(0)
}

// discardMulti discards the session's queued commands and watched keys.
func (s *Session) discardMulti() {
	s.unwatch()
	if s.multi.open {
		s.multi = transaction{}
		s.activity.queued.Store(0)
	}
}

// replyRefusal replies with a planned command's refusal. After MULTI, a refusal makes the later EXEC fail. If EXEC itself is
// refused, the transaction is discarded.
func (s *Session) replyRefusal(p *planned) {
	exec := p.cmd.isExec()
	switch {
	case exec && isRoutingError(p.refusal):
		s.discardMulti()
	case exec:
		s.discardMulti()
		s.Out.Error(execAborted + strings.TrimPrefix(p.refusal, "ERR "))
		return
	case s.multi.open && !s.multi.running:
		s.multi.aborted = true
	}
	s.Out.Error(p.refusal)
}

// queueForExec saves a command for EXEC. It copies the arguments, because the connection's buffer is reused.
func (s *Session) queueForExec(cmd *command, c *redcon.Command) {
	t := &s.multi
	if !t.aborted { // An aborted transaction is never executed, so it needs no copy.
		size := argumentsSize(c.Args, 0)
		held := size + queuedArgOverhead*len(c.Args) + int(unsafe.Sizeof(redcon.Command{})+unsafe.Sizeof(planned{}))
		if cmd.Kind == family.KindMultiPublish { // EXEC keeps each message until the commit.
			held += len(c.Args) * new(Message).Size()
		}
		if !s.reserveBufferMemory(held) {
			t.aborted = true
			s.Out.Error(string(ErrClientMemory))
			return
		}
		if len(t.cmds) == cap(t.cmds) { // append would grow a long list in small steps, and copy it many times.
			t.cmds = slices.Grow(t.cmds, min(len(t.cmds), queueGrowthMax))
		}
		t.cmds = append(t.cmds, copyCommand(c.Args, t.raw.take(size)[:0], t.args.take(len(c.Args))))
		s.addToSpan(&t.queuedSpan, cmd, t.cmds[len(t.cmds)-1].Args)
		t.bytes += held
		t.flags |= cmd.Flags
		t.traits |= cmd.Traits
		t.publishes = t.publishes || cmd.Flags&publishes == publishes
		t.writes = t.writes || writesOrPublishes(cmd.Flags)
	}
	s.activity.queued.Add(1)
	s.Out.SimpleString("QUEUED")
}

// copyCommand copies the contents of a command's arguments into the capacity of raw, and their slices into args.
func copyCommand(from [][]byte, raw []byte, args [][]byte) redcon.Command {
	for i, a := range from {
		raw = append(raw, a...)
		args[i] = raw[len(raw)-len(a) : len(raw) : len(raw)]
	}
	return redcon.Command{Raw: raw, Args: args}
}

// span returns the slots of the queued commands and the watched keys.
func (t *transaction) span() slotspan.Span {
	span := t.queuedSpan
	span.Merge(&t.watchedSpan)
	return span
}

// switchesTracking reports whether a queued command may change which of the transaction's reads are tracked.
func (t *transaction) switchesTracking() bool { return t.traits&family.TraitSwitchesTracking != 0 }
