// Package family has the data commands: strings, keys, hashes, lists, sets, sorted sets, streams and the rest, each family in files of
// its own.
//
// A data command gets a Ctx, and nothing else: its arguments, a transaction on its client's namespace, a Reply to write to, and a Client
// that it can have wait. The package doesn't know sessions, leases, views or the executor, and package command, which knows them all,
// imports this one. So no data command can reach another tenant, whatever its author forgets.
//
// To add a command:
//
//  1. Write its row in the specs of its family's file: name, arity, flags, where its keys are and what is done with them (see At), the
//     Redis version that has it first, and a summary. No other keys are locked, so a command may touch none.
//  2. Write its function, which takes a Ctx and a work. The types of package datatype, which work embeds, know how values lie in rows.
//     Read the arguments, look, and answer with an error before anything is written: what a command has written stays.
//  3. Write its arguments in ../internal/reference/syntax.txt, for clients' hints, and run go test ./datanode/command -run TestCommandReference -update.
//  4. Show what it answers in ../testdata/transcript, which is run against a redis-server too, and add a call to ../looks_test.go, which
//     compares what counts as a hit or a miss of a key.
package family
