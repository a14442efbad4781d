// Package integration has no code. The packages below it hold black-box tests, which start the real program and use it as clients and
// operators do. Most tests are in one of these:
//
//   - failover: forming a cluster, full syncs, switchovers, failovers, and the metadata nodes.
//   - migration: imports and exports.
//   - operations: a node's process and directory, the operator's commands, status, and tenants' settings.
//   - recovery: saves, backups, restores, and lost writes.
//   - security: certificates, joining, listeners, revoked access, and secrets.
//   - sessions: what a client sees on each route to its keys.
//   - sharding: moves, splits, and balancing.
//
// The other packages have their own tools or test data, and say so in their package comments. Each package costs a link of the whole
// server, so a new test goes into an existing one if it can.
//
// The harness is in internal: cluster starts and checks nodes, simulation runs them in simulated time, and dataset generates data.
package integration
