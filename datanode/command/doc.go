// Package command executes clients' commands. It contains the command table, the checks that precede a command, the
// batching of a pipeline into store transactions, and the commands that work on a session or on the server. The
// commands that work on data are in package family. DESIGN.md has the terms, the rules and the trade-offs.
//
// # Where to begin
//
// Start reading at run.go. It follows a SET through the four steps of every request:
//
//  1. Route: precheck.go checks the command, and route.go decides where it runs.
//  2. Admit: admission.go decides whether it must wait, and wait.go has the reasons to wait.
//  3. Execute: batch.go locks the keys, calls the commands and commits.
//  4. Outcome: outcome.go says what happens next to a request that has no reply yet.
//
// Executor (executor.go) has what all sessions share, Node (node.go) is its interface to the data node, and table.go
// lists the commands. A command's function receives a Ctx (ctx.go), and errors.go turns errors into replies.
//
// # File names
//
// The files of one subject share a prefix. These prefixes belong to the executor itself:
//
//	run             the path of a request, on an event loop or on a goroutine
//	batch           one batch: its plan, locks, calls, commit and failures
//	batcher         how an event loop combines the requests of many connections
//	attempt         how a discarded attempt at a batch stays invisible
//	session         the state of one connection
//	namespace       the state that the sessions of one namespace share
//
// Each of the others connects one feature to the executor. The feature's own logic is mostly in a package below internal.
//
//	api             the admin API's requests for keys and commands
//	blocking        commands that wait for a key, such as BLPOP
//	cluster         cluster mode; topology.go has what it shares with Sentinel
//	eviction        making room in a full namespace
//	execution_time  the limit on execution time, and fair shares of it
//	forward         requests that a replica sends to its primary
//	limits          quotas, rate limits and the memory budget
//	operator        an operator's jobs that run commands, such as the restore of a key
//	placement       namespaces of other groups, moves, and handoffs of sessions
//	primary_change  requests that a change of the primary interrupts
//	pubsub          channels and keyspace events
//	script          Lua scripts and functions
//	search          the FT commands
//	sentinel        Sentinel's commands, events and port
//	shard           namespaces with several shards
//	stats           counters, metrics and usage reports
//	token           the rules of tokens
//	tracking        client-side caching
//	transaction     MULTI, EXEC and WATCH
//	cmd             the other commands on a session or on the server, by name
//
// A test file is named after the file that it tests. The tests of data commands are in package family, and the
// comparisons of random commands with Redis are in internal/oracle. Package internal/exectest has the shared helpers.
package command
