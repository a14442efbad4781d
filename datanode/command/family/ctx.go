package family

import (
	"errors"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// Ctx is all that one call of a data command has to work with. It is good until Run returns. Nothing in it leads to a session, a lease or
// another namespace: what a command needs of its client it asks of Client.
type Ctx struct {
	// Args are the command's words, Args[0] its name as it was sent. They must not be changed or kept.
	Args [][]byte
	// Tx is the run's transaction in the client's namespace.
	Tx *store.Tx
	// Database is the number of the client's database, and DB that database in the transaction.
	Database int
	DB       store.DB
	Out      *Reply
	Client   Client
	Env      *Env
	// Spec is the called command's, and Flags are the call's, which may have more.
	Spec  *Spec
	Flags Flags
	// Bounded says that the namespace has limits, and Longest how long a write may make a string; 0: as long as Redis allows.
	Bounded bool
	Longest int64

	// Scripted says that a script calls the command.
	Scripted bool
	// Waited says that the command has waited already: then a key of another type is none that it waits for.
	Waited bool
	// Served says that another client's run calls the command, since it has written ServedKey, the only key that the command may
	// look at.
	Served    bool
	ServedKey string

	// Looks counts what all of the run's commands look up.
	Looks datatype.Looks
	// Events notes what the run does to keys; nil: the namespace has nobody told of it.
	Events *datatype.Events
	// Limited counts what was refused for a limit of the namespace.
	Limited int
}

// Client is what a data command may ask about its own client and namespace, and have them do.
type Client interface {
	// Block has the client wait, for a command that has found nothing, and has written neither rows nor a reply. In a transaction
	// nobody waits.
	Block(On)
	// Gone reports whether the connection has ended: a long command gives up.
	Gone() bool
	// Cursors are those of the namespace's scans.
	Cursors() *Cursors
	// Room returns how many bytes a namespace that has limits may still take.
	Room() int64
	// RefuseName returns why a namespace that has limits can't take a name of that length, or nothing.
	RefuseName(name []byte) Error
	// ReplyBytes is how much all clients' replies may take together.
	ReplyBytes() int64
}

// On is what a command waits for.
type On struct {
	Keys [][]byte
	// Also are keys that the command writes beside those.
	Also    [][]byte
	Type    store.Type
	Timeout time.Duration // 0: without end
	None    func(*Reply)  // answers in a transaction, where nobody waits
	Args    [][]byte      // for the next attempts; nil: the command's own
	// Gone: an attempt makes sense where the key is gone or of another type, too.
	Gone bool
}

// mayRead reports whether a blocking command may look at a key: at any of its own, or, when it is served by another's run, at
// the one that was written.
func (c *Ctx) mayRead(key []byte) bool { return !c.Served || c.ServedKey == string(key) }

// seconds reads a timeout in seconds, or writes Redis' refusal. It is rounded up to milliseconds.
func (c *Ctx) seconds(b []byte) (time.Duration, bool) {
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

// milliseconds is so long a time, or the longest that there is.
func milliseconds(ms int64) time.Duration {
	return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// Fail writes err as the command's only reply. What the command wrote to the transaction before stays: look first, then write.
func (c *Ctx) Fail(err error) {
	if errors.Is(err, datatype.ErrTooLongHere) {
		c.Limited++
	}
	c.Out.Error(ErrorText(err))
}

// fail answers with a fixed error.
func (c *Ctx) fail(e Error) { c.Out.Error(string(e)) }

// failArity answers that the number of arguments is wrong, where the spec's arity can't tell.
func (c *Ctx) failArity() {
	c.Out.Error("ERR wrong number of arguments for '" + c.Spec.Name + "' command")
}

// integer reads an argument that must be a 64-bit integer, or answers with the error.
func (c *Ctx) integer(i int) (int64, bool) {
	n, ok := datatype.ParseInt(c.Args[i])
	if !ok {
		c.fail(ErrNotInteger)
	}
	return n, ok
}
