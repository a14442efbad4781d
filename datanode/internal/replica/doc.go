// Package replica groups what a primary and its sessions know about the progress of replicas: which of them lag, which show
// a write, and that the primary's own disk may be behind them. Package replication has the protocol.
package replica
