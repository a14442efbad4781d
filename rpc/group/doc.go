// Package group implements the replication protocol of a group: the data nodes that hold the same data, one of which is
// the primary. It decides which node may become the primary, which entries are committed, which replies may be sent,
// which replicas the primary waits for, how long its lease lasts, and where two logs diverge.
//
// Each decision is a pure function from a state and an event to the next state and an action. No function uses a clock,
// a disk, the network, random numbers or goroutines, and none modifies its arguments: slices are copied before they are
// changed. The metadata service and the data nodes therefore run the same code that package grouptest simulates and
// model-checks.
//
// DESIGN.md states the rules and the reason for each. Only protobuf.go depends on protobuf messages.
//
// # What callers must do
//
//   - Begin, UpdateRecord and NextInSyncChange change the primary's Note. Write it to disk before acting on the new state,
//     and before sending the requested change.
//   - Before replying with a promise, fsync the Vote and the log whose end the promise reports.
//   - Call HoldsLease after a command has run, not before.
//   - Grant a lease only after a Raft majority has confirmed the leader in a round that began after the request arrived.
//   - Acknowledge the entries of a full sync when they would survive a restart, not when the files have arrived. They may
//     become visible later.
//   - A new metadata leader must not read the record until its predecessor's proposals are either committed or lost.
//   - A row that a guaranteed write has changed is already in the store, but must not be read until IsCommitted allows it.
package group
