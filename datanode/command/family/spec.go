package family

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store"
)

// Flags are the properties of a command that the executor's prechecks, its batching and COMMAND INFO use.
type Flags uint32

const (
	// FlagWrite marks a command that may modify the store. Every command that uses the store has this flag or
	// FlagReadOnly. Without either, it gets no transaction.
	FlagWrite Flags = 1 << iota
	// FlagReadOnly marks a command that reads the store and doesn't modify it.
	FlagReadOnly
	// FlagDenyOOM marks a write that can make a namespace larger.
	FlagDenyOOM
	// FlagFast marks a command that takes constant or logarithmic time in Redis. In Atoll that is only a hint.
	FlagFast
	// FlagAdmin marks a command that Redis flags as admin. It grants and denies nothing: Scope decides who may call a
	// command.
	FlagAdmin
	// FlagLoading, FlagStale, FlagNoAuth and FlagNoScript are Redis' flags, which COMMAND INFO shows. Regardless of
	// FlagLoading, Atoll answers LOADING until it has the cluster's metadata and its data.
	FlagLoading
	FlagStale
	FlagNoAuth
	FlagNoScript
	// FlagSession marks a command that reads or changes the session or the server, but not the store. It runs outside
	// any batch, without a transaction.
	FlagSession
	// FlagExclusive marks a command that locks its whole namespace. It runs as a batch of its own, unless only
	// some of its calls have the flag.
	FlagExclusive
	// FlagBlocking marks a command that may wait for another client.
	FlagBlocking
	// FlagNetwork marks a command that waits for another process. It runs outside any batch, and neither locks keys nor
	// uses the store.
	FlagNetwork
	// FlagShort has no effect.
	//
	// Deprecated: The cost of a command is measured while it runs.
	FlagShort
	// FlagInMulti marks a command that is executed at once between MULTI and EXEC, where others are queued.
	FlagInMulti
	// FlagNoMulti marks a command that is refused between MULTI and EXEC.
	FlagNoMulti
	// FlagWatch marks a command that needs the locks of its keys although it is neither a read nor a write, such as
	// WATCH.
	FlagWatch
	// FlagShared marks a command that doesn't write to the store, but affects the namespace's other connections. Like a
	// write, it is denied to read-only tokens.
	FlagShared
	// FlagPubSub marks a command that Redis flags as pubsub.
	FlagPubSub
	// FlagSubscribed marks a command that a subscribed RESP2 connection may call.
	FlagSubscribed
	// FlagNotes marks a read command that caches its result in the value if the call may write, as PFCOUNT does.
	FlagNotes
	// FlagPaid marks a connection command that counts against the namespace's rate limits. Other connection commands
	// are exempt. The flag is for commands that clients don't need during their handshake, and that have large replies
	// or inspect other connections.
	FlagPaid
	// FlagScript marks a command that runs a script. The script may call any command that lacks FlagNoScript. The flags
	// in the script's shebang line decide whether the call counts as a write.
	FlagScript
	// FlagCounts marks a FlagSession command that reports the amount of stored data. On a replica it waits, like a
	// read, until the session's own writes are applied.
	FlagCounts
	// FlagStreams marks a command that sends its reply while it runs, or follows the log. It covers all keys of one shard.
	// Earlier replies are sent before it starts.
	FlagStreams
	// FlagMetaOnly marks a command that doesn't need the values of the members that it names, or of its keys if it names no
	// members. It is a hint that saves disk reads, and is implied for keys that are overwritten or removed.
	FlagMetaOnly
	// FlagUninterruptible marks a command that can't run under a budget of work, because it doesn't charge one, or may wait for
	// something other than its locks. FlagExclusive in a Spec implies it.
	FlagUninterruptible
	// FlagOwnSession marks a FlagSession command that takes constant time, never waits, and changes only its own session.
	FlagOwnSession
)

// Scope says which sessions may call a command. The zero value allows none.
type Scope uint8

const (
	// ScopeDeny refuses the command to every session. It is the scope of a spec that sets none.
	ScopeDeny Scope = iota
	// ScopeConnection is for every connection, before AUTH too.
	ScopeConnection
	// ScopeTenant is for sessions of a namespace, on that namespace's data.
	ScopeTenant
	// ScopeAdmin is for sessions whose token has the role admin.
	ScopeAdmin
)

// Spec describes one command: its syntax, its properties and its implementation.
type Spec struct {
	// Name is in lower case. For a subcommand it is only the second word.
	Name string
	// Arity is the number of arguments, including the command's name and a subcommand's name. As in Redis, -n means at
	// least n.
	Arity  int
	Flags  Flags
	Kind   Kind
	Traits Traits
	Scope  Scope
	Keys   Keys
	// Names locates the arguments that may become names of members, fields, groups or consumers, whose length is
	// limited. It may include scores and options, which are short anyway.
	Names Keys
	// Members locates the arguments that the command looks up as members or fields of its first key, as far as their
	// positions are fixed. Their rows are prefetched.
	Members Keys
	Group   string // The group in COMMAND DOCS, such as string, sorted-set or server.
	Since   string // The first Redis version that has the command.
	Summary string // A one-line description.
	Args    string // The syntax of the arguments, from the syntax files of package reference.
	// Run executes the command. It is nil for a command that only groups subcommands, and for the subcommand HELP.
	Run func(*Ctx)
	// Unsent is for commands that can store more than the size of their arguments. It returns the additional bytes, for
	// the quota check. If CountsKeys is true, it also returns the number of keys that the call would create. Otherwise
	// each key argument counts as a possible new key.
	Unsent     func(tx *store.Tx, db int, args [][]byte) (keys, bytes int64)
	CountsKeys bool
	// Prepaid is for commands that add data to values which count with their full size from the start. It reports whether
	// the call needs no more than that, and is therefore allowed in a full namespace.
	Prepaid func(tx *store.Tx, db int, args [][]byte) bool
	// Other is for commands such as MOVE, which also use their keys in a second database. It returns that database. ok
	// is false if the arguments name none or are invalid.
	Other func(args [][]byte) (db int, ok bool)
	// Grows is for commands that are allowed in a full namespace as long as they add nothing. It returns the bytes that
	// the call would add, and the arguments that would become new names.
	Grows func(tx *store.Tx, db int, args [][]byte) (bytes int64, names [][]byte)
	// Exchange is for commands that replace whole databases, such as UNFLUSH. For the quota check, it returns the
	// change in the namespace's number of keys and bytes. Either may be negative. ok is false if the call replaces nothing.
	Exchange func(tx *store.Tx, args [][]byte) (keys, bytes int64, ok bool)
	// More is for commands whose flags depend on their arguments. It returns the call's additional flags.
	More func(args [][]byte) Flags
	// UsesOf is for commands whose use of their key depends on their arguments. It returns Redis' key flags, such as
	// "RW update".
	UsesOf func(args [][]byte) string
	// Waits is for FlagBlocking commands that block only with certain options. It reports whether this call may block.
	Waits func(args [][]byte) bool
	// OnlyReads is for FlagWrite commands that write only with certain options. It reports whether this call certainly doesn't
	// write, and so may be repeated if its reply is lost.
	OnlyReads func(args [][]byte) bool
	// Subs are the command's subcommands. If Run is set too, it is called when no subcommand matches.
	Subs []Spec
}

// Help returns the spec of the HELP subcommand, which lists a command's subcommands.
func Help(since string) Spec {
	return Spec{Name: "help", Arity: 2, Flags: FlagLoading | FlagStale | FlagSession, Scope: ScopeTenant, Since: since,
		Summary: "Lists the subcommands."}
}

// MayBlock reports whether a call with these arguments may block.
func (s *Spec) MayBlock(args [][]byte) bool {
	return s.Flags&FlagBlocking != 0 && (s.Waits == nil || s.Waits(args))
}

// ArityOK reports whether n arguments, including the command's name, match the spec's arity.
func (s *Spec) ArityOK(n int) bool {
	if s.Arity >= 0 {
		return n == s.Arity
	}
	return n >= -s.Arity
}

// without returns a Spec.OnlyReads for a command that only these options make write. To be safe, a key or pattern that is spelled
// like an option counts as the option.
func without(options ...string) func(args [][]byte) bool {
	return func(args [][]byte) bool {
		for _, option := range options {
			if slices.ContainsFunc(args[1:], func(arg []byte) bool { return is(arg, option) }) {
				return false
			}
		}
		return true
	}
}

// withOnlyKey is the Spec.OnlyReads of a command that any option makes write.
func withOnlyKey(args [][]byte) bool { return len(args) == 2 }
