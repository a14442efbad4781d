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
package group
