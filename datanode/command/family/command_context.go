package family

import (
	"errors"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
	"github.com/atolldb/atoll/datanode/store"
)

// Ctx is the context of one call of a data command, and is valid until Spec.Run returns. It deliberately gives no
// access to the session, the store or another namespace. A command reaches its client only through the Client
// interface.
type Ctx struct {
	// Args are the command's arguments. Args[0] is its name as the client sent it. They must not be modified or
	// retained.
	Args [][]byte
	// Tx is the store transaction of the command's batch, in the client's namespace.
	Tx *store.Tx
	// Database is the number of the database that the client has selected, and DB is that database in Tx.
	Database int
	DB       store.DB
	Out      *Reply
	Client   Client
	Env      *Env
	// Sequence gives every attempt at the command the same random numbers. It may be nil.
	Sequence *attempt.Sequence
	// Spec describes the command. Flags are the spec's flags plus those that depend on this call's arguments.
	Spec  *Spec
	Flags Flags
	// Bounded is true if the namespace has limits. Longest is the maximum length of a string after a write, in bytes,
	// or 0 if only Redis' limit applies.
	Bounded bool
	Longest int64
	// Quota is the namespace's limit on stored bytes, or nil if it has none.
	Quota datatype.Quota
	// Format is the cluster's format version. See CheckTypeSupported.
	Format uint64
	// AllSlots is true if the namespace has only one shard.
	AllSlots bool

	// Internal is true if the node itself calls the command for an operator, for example to restore a lost write.
	Internal bool
	// Scripted is true if a script calls the command.
	Scripted bool
	// Waited is true if the command has already been blocked. It then skips keys of the wrong type instead of failing.
	Waited bool
	// BlockedOn is what the command has passed to Block. It is only valid if Waited is true.
	BlockedOn *On
	// Served is true if the command was blocked, and is being retried inside the batch of another client that has
	// written ServedKey. The command may then read no other source key.
	Served    bool
	ServedKey string

	// AlsoWritten lists the keys that the call has written although its arguments don't name them (see store.LockKey). The
	// clients that are blocked on them are served too.
	AlsoWritten []string

	// Looks counts the keyspace hits and misses of all commands of the batch.
	Looks datatype.Lookups
	// Exempt is true if the client reads for an operator. Its lookups count neither as hits nor as misses.
	Exempt bool
	// Events collects the batch's keyspace events. It is nil if the namespace has notifications off.
	Events *datatype.Events
	// Limited counts the operations that a limit of the namespace has refused.
	Limited int
}

// Client is a data command's interface to its own client and namespace.
type Client interface {
	// Block blocks the client after the command has found nothing. The command must have written neither rows nor a
	// reply. Inside MULTI, Block calls On.None instead.
	Block(On)
	// Gone reports whether the connection has been closed, in which case a long command should give up.
	Gone() bool
	// Cursors returns the namespace's table of scan cursors.
	Cursors() *Cursors
	// Room returns how many more bytes the namespace may store. It is only for a namespace with limits.
	Room() int64
	// RefuseName returns the error reply if the namespace's limits don't allow a name of this length, and otherwise "".
	RefuseName(name []byte) Error
	// ReplyBytes returns the limit on the total size of all clients' buffers, in bytes.
	ReplyBytes() int64
}

// On describes the keys that a blocking command waits for.
type On struct {
	Keys [][]byte
	// Also lists the other keys that the command writes, such as BLMOVE's destination.
	Also    [][]byte
	Type    store.Type
	Timeout time.Duration // Zero means no timeout.
	None    func(*Reply)  // Writes the reply for "nothing found" inside MULTI, where no command blocks.
	Args    [][]byte      // The arguments for later attempts, or nil to reuse the command's own.
	// ArgsAfterTimeout, unless zero, makes a timeout execute the command once more, with only that many of its arguments. It must
	// not block then. Otherwise the reply to a timeout is a null array.
	ArgsAfterTimeout int
	// Gone is true if the command must also be retried when a key is deleted or changes its type, as XREADGROUP must.
	Gone bool
	// keyExisted is true once an attempt of TS.READ has found its series.
	keyExisted bool
	// Retry, unless zero, is the time after which the command is retried although none of its keys was written. Only
	// the client's own attempts set it, not those inside another client's batch.
	Retry time.Duration
	// Quiet means that a retry can find nothing until one of the keys is written. Retry, which must be set, counts from that write.
	Quiet bool
	// RetryNow is set by an attempt inside another client's batch that would take too long. The client then retries in its own batch.
	RetryNow bool
	// Group is the consumer group of an XREADGROUP, or empty. Once one of its blocked consumers finds nothing in a key, the batch
	// skips the others. So a consumer that has lost its permission gets the error only when it is its turn.
	Group string
}

// mayReadKey reports whether a blocking command may read one of its keys. When the command is retried inside another
// client's batch, only the key that the other client wrote is locked, and only that key may be read.
func (c *Ctx) mayReadKey(key []byte) bool { return !c.Served || c.ServedKey == string(key) }

// parseTimeout parses a timeout in seconds and rounds it up to milliseconds, or replies with Redis' error.
func (c *Ctx) parseTimeout(b []byte) (time.Duration, bool) {
	f, ok := datatype.ParseFloat(b)
	switch ms := math.Ceil(f * 1000); {
	case !ok:
		c.fail(errTimeoutFloat)
	case ms < 0:
		c.fail(errTimeoutMinus)
	case ms > math.MaxInt64/2:
		c.fail(errTimeoutRange)
	default:
		return milliseconds(int64(ms)), true
	}
	return 0, false
}

// milliseconds converts ms to a Duration, and saturates instead of overflowing.
func milliseconds(ms int64) time.Duration {
	return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// Fail writes err as the command's reply. It doesn't undo the command's earlier writes, so a command must make all its
// checks before it writes.
func (c *Ctx) Fail(err error) {
	if errors.Is(err, datatype.ErrTooLongHere) {
		c.Limited++
	}
	c.Out.Error(ErrorText(err))
}

// CheckTypeSupported returns an error reply unless every node of the cluster can read a value of type t. A command calls it before
// it creates such a value, and must fail with the error.
func (c *Ctx) CheckTypeSupported(t store.Type) error {
	if c.Format < t.MinFormatVersion() {
		c.Out.refusal = Error("ERR values of the type " + t.Name() + " can't be stored until every node of the cluster runs this version of Atoll: atoll status lists the nodes to upgrade")
		return c.Out.refusal
	}
	return nil
}

// fail replies with a constant error.
func (c *Ctx) fail(e Error) { c.Out.Error(string(e)) }

// failArity replies that the number of arguments is wrong, for the cases that the spec's arity doesn't catch.
func (c *Ctx) failArity() {
	c.Out.Error("ERR wrong number of arguments for '" + c.Spec.Name + "' command")
}

// parseInt parses Args[i] as a 64-bit integer, or replies with an error.
func (c *Ctx) parseInt(i int) (int64, bool) {
	n, ok := datatype.ParseInt(c.Args[i])
	if !ok {
		c.fail(ErrNotInteger)
	}
	return n, ok
}

// parseIntInRange is like parseInt, but replies with outside if the integer isn't between low and high, both included.
func (c *Ctx) parseIntInRange(i int, low, high int64, outside Error) (int64, bool) {
	n, ok := c.parseInt(i)
	if ok && (n < low || n > high) {
		c.fail(outside)
		return 0, false
	}
	return n, ok
}

// parseIntAtLeast parses an integer that must not be less than least, or replies with e. Unlike parseIntInRange, it
// also replies with e if the argument is no integer.
func (c *Ctx) parseIntAtLeast(at int, least int64, e Error) (int64, bool) {
	n, ok := datatype.ParseInt(c.Args[at])
	if !ok || n < least {
		c.fail(e)
		return 0, false
	}
	return n, true
}

// parsePopCount parses the optional count after the key of a command such as LPOP, or replies with an error. The default is 1.
func (c *Ctx) parsePopCount() (count int64, counted, ok bool) {
	if len(c.Args) == 2 {
		return 1, false, true
	}
	count, ok = c.parseIntAtLeast(2, 0, errNotPositive)
	return count, true, ok
}

// parseEitherWord reports whether Args[at] is the word a rather than b, or replies with an error if it is neither.
func (c *Ctx) parseEitherWord(at int, a, b string) (isA, ok bool) {
	isA = is(c.Args[at], a)
	if !isA && !is(c.Args[at], b) {
		c.fail(ErrSyntax)
		return false, false
	}
	return isA, true
}
