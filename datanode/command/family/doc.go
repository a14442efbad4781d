// Package family implements the data commands for strings, keys, hashes, lists, sets, sorted sets, streams and the
// other types. Each family of commands has its own files.
//
// A data command gets only a Ctx: its arguments, a transaction in its client's namespace, a Reply to write to, and a
// Client that it can block. This package knows nothing about sessions, store handles, views or the executor. Those are
// in package command, which imports this package. So no mistake in a data command can reach another tenant's data.
//
// To add a command:
//
//  1. Add its Spec in its family's file: the name, arity and flags, its keys and how it uses them (see At), the first
//     Redis version that has it, and a summary. Only these keys are locked, so the command must not touch any others.
//  2. Write its function, which takes a Ctx and a dataCall. The dataCall embeds a datatype.Space, which maps values to
//     rows. Parse the arguments and make all checks before the first write, because an error reply doesn't undo writes.
//  3. Add its syntax to its group's file in ../internal/handler/reference/syntax for clients' hints, and run
//     go test ./datanode/command -run TestCommandReference -update.
//  4. Add examples to testdata/transcript, which also runs against redis-server. Add a call to
//     ../stats_counters_test.go, which compares the keyspace hits and misses with those of Redis.
package family
