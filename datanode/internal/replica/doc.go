// Package replica groups what a primary and its sessions know about the progress of replicas: which of them lag, and which
// show a write. Package replication has the protocol.
package replica
