package family

import "github.com/atolldb/atoll/datanode/store"

// Flags are the facts about a command that the gates, the cutting of runs and COMMAND INFO read.
type Flags uint32

const (
	// FlagWrite marks a command that may change rows. Every command that touches rows has this or
	// FlagReadOnly: without either it gets no transaction.
	FlagWrite Flags = 1 << iota
	// FlagReadOnly marks a command that reads rows and changes none.
	FlagReadOnly
	// FlagDenyOOM marks a write that can make a namespace larger.
	FlagDenyOOM
	// FlagFast marks a command of constant or logarithmic time in Redis. Here ZRANK, ZREVRANK, ZCOUNT and
	// ZLEXCOUNT walk, and HLEN may, and clients still see Redis' flags: FlagShort says what is short here.
	FlagFast
	// FlagAdmin marks a command of operators, as Redis shows it.
	FlagAdmin
	// FlagLoading, FlagStale, FlagNoAuth and FlagNoScript are shown by COMMAND INFO for clients that
	// ask; Atoll answers LOADING to every command before it has a view and data.
	FlagLoading
	FlagStale
	FlagNoAuth
	FlagNoScript
	// FlagSession marks a command that reads or changes the session or the server and no rows: it
	// runs alone, outside a transaction.
	FlagSession
	// FlagExclusive marks a command that takes its namespace's gate: it is a run of its own.
	FlagExclusive
	// FlagBlocking marks a command that may wait for another client.
	FlagBlocking
	// FlagNetwork marks a command that waits for another process: it runs alone, under no lock and
	// without holding a generation.
	FlagNetwork
	// FlagShort marks a command on rows that takes hardly longer than its arguments are long: it may share a run with
	// those of other connections, which then wait for it.
	FlagShort
	// FlagInMulti marks a command that is executed at once between MULTI and EXEC, where others are queued.
	FlagInMulti
	// FlagNoMulti marks a command that is refused there.
	FlagNoMulti
	// FlagWatch marks a command that neither reads nor changes rows, and is called under their locks.
	FlagWatch
	// FlagShared marks a command that changes no rows but what the namespace's other connections meet: like a write,
	// a read-only token may not call it.
	FlagShared
	// FlagPubSub marks a command on channels, as Redis shows it.
	FlagPubSub
	// FlagSubscribed marks a command that a RESP2 connection may call while it listens for messages.
	FlagSubscribed
	// FlagNotes marks a reading command that notes what it has found in the rows, where its call may write.
	FlagNotes
	// FlagPaid marks a connection command that no handshake needs, and that answers with more than it was sent or looks at
	// other connections: rates are asked of it, as of any other.
	FlagPaid
	// FlagScript marks a command that runs a script, which may call any other that has no FlagNoScript: what the script says of itself
	// decides whether the call writes.
	FlagScript
	// FlagCounts marks a FlagSession command that tells how much the rows are: on a replica it waits, as a read does, for what the session has written.
	FlagCounts
	// FlagStreams marks a command that sends its reply while it runs. What was answered before it is sent first.
	FlagStreams
)

// Scope says who may call a command. Its zero value is nobody.
type Scope uint8

const (
	// ScopeDeny is the scope of a spec that names none: the command is refused to everyone.
	ScopeDeny Scope = iota
	// ScopeConnection is for every connection, before AUTH too.
	ScopeConnection
	// ScopeTenant is for sessions of a namespace, on that namespace's data.
	ScopeTenant
	// ScopeAdmin is for sessions whose token has the role admin.
	ScopeAdmin
)

// Spec is everything that is known about one command.
type Spec struct {
	// Name is in lower case; that of a subcommand is the second word alone.
	Name string
	// Arity counts the arguments with the name (for a subcommand: with both words); negative: at least.
	Arity   int
	Flags   Flags
	Scope   Scope
	Keys    Keys
	Names   Keys   // the arguments that the command may add as names of members, fields, groups or consumers; scores and options among them are short
	Members Keys   // the arguments that the command looks up as members or fields of its first key, as far as places tell; they are fetched ahead
	Group   string // as in COMMAND DOCS: string, hash, sorted-set, generic, connection, server, ...
	Since   string // the Redis version that has it first
	Summary string // one line
	Args    string // what follows the name, from syntax.txt
	// Run is called for the command. It is nil for a container, and for the subcommand HELP.
	Run func(*Ctx)
	// Unsent, for commands that make more than they are sent, returns how many bytes more they would add, and, with CountsKeys, how many
	// keys they would make, where not each of their keys may be one.
	Unsent     func(tx *store.Tx, db int, args [][]byte) (keys, bytes int64)
	CountsKeys bool
	// Other, for commands that touch their keys in another database than the session's too, returns that, unless the arguments make no sense.
	Other func(args [][]byte) (db int, ok bool)
	// Grows, for commands that go on in a full namespace unless they make it larger, returns how many bytes they would add, and
	// the arguments that nothing is called yet.
	Grows func(tx *store.Tx, db int, args [][]byte) (bytes int64, names [][]byte)
	// Exchange, for exclusive commands that put other data in the place of whole databases, returns by how many keys and bytes the namespace
	// would change. Either may be negative.
	Exchange func(tx *store.Tx, args [][]byte) (keys, bytes int64)
	// More, for commands whose flags depend on their arguments, returns those that a call has besides.
	More func(args [][]byte) Flags
	// UsesOf, for commands whose use of their key depends on their arguments, returns Redis' words for it.
	UsesOf func(args [][]byte) string
	// Waits, for a FlagBlocking command that doesn't always, says whether it may wait.
	Waits func(args [][]byte) bool
	// Subs are the subcommands of a container. A container with Run runs it when no subcommand fits.
	Subs []Spec
}

// Help is the subcommand of every container that lists them.
func Help(since string) Spec {
	return Spec{Name: "help", Arity: 2, Flags: FlagLoading | FlagStale | FlagSession, Scope: ScopeTenant, Since: since,
		Summary: "Lists the subcommands."}
}

// Blocks reports whether a call may wait for others.
func (s *Spec) Blocks(args [][]byte) bool {
	return s.Flags&FlagBlocking != 0 && (s.Waits == nil || s.Waits(args))
}

// ArityOK reports whether n arguments, the name among them, fit the spec.
func (s *Spec) ArityOK(n int) bool {
	if s.Arity >= 0 {
		return n == s.Arity
	}
	return n >= -s.Arity
}
