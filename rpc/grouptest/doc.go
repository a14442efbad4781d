// Package grouptest tests the replication protocol of package group against simulated members, disks, network and
// metadata service. It has two modes.
//
// Simulate runs random schedules with delayed, duplicated and lost messages, partitions, slow disks, paused processes,
// clock drift, kills and power cuts, followed by a period without faults. A schedule that violates a guarantee is
// shrunk as far as possible.
//
// Search explores all schedules of a small group within given bounds, breadth first, and visits each state once.
//
// Both apply steps to a World, and check the guarantees after each step.
package grouptest
