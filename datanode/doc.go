// Package datanode assembles a data node from the packages below it, and starts and stops them.
//
// Start reading at node.go, which lists the steps of opening, running and closing a node. Then read storehandle.go, through which
// every command gets its store and view. A command passes through the packages resp, command, datatype, store and replog, and its
// log entry then through replication. config.go has the settings, and DESIGN.md states the invariants.
//
// Each feature is wired in one file, which has its construction, background tasks, gRPC methods and metrics, and the methods
// through which commands reach it:
//
//   - datadir.go: the data directory, the node's identity, and --discard-data.
//   - membership.go: joining and leaving the cluster, connections to other nodes, and the node's certificate.
//   - view.go: the node's copy of the metadata, and the check that it is still valid.
//   - store.go: the store's caches, options and callbacks.
//   - disk.go: disk usage, and the detection of a stalled disk.
//   - replication.go: the node's role in its group, and switchovers.
//   - lostwrites.go: the writes that a failover has dropped.
//   - sessions.go: the listeners, the RESP server and the command executor.
//   - forwarding.go: what sessions send to other nodes: writes, connections, pub/sub messages and cached scripts.
//   - namespaces.go: changes of namespaces, the admin API's access to their data, flushes, imports and purges.
//   - shards.go: moves and splits.
//   - regions.go: standbys, the promotion of a region, and failback.
//   - backup.go: saves, backups, and point-in-time restores of a namespace.
//   - status.go: the status for INFO, probes and Prometheus.
//   - status_report.go: the reports to the metadata leader.
//
// Three files serve the operator's commands, and need no running node:
//
//   - restore.go: the restore of a whole cluster from saves or backups.
//   - verify.go: the check of a stopped node's directory.
//   - cli.go: help for command-line clients, Pebble's tools, and live exports.
package datanode
