// Package forward lets a replica accept writes, by having the group's primary execute them.
//
// A Client runs on the replica and a Server on the primary. There are three ways between them:
//
//   - Ordinary writes go over a write stream (package writestream), which the Client opens and the primary's RESP server serves.
//   - Before format version 6, or if the primary has no room for another session, they go over a gRPC stream that lasts for one
//     pipeline. Each request carries the state of the client's session, so the primary keeps nothing between requests.
//   - WATCH, transactions and blocking commands need state on the primary. They use a forwarded session: a gRPC stream that
//     lasts until the replica closes it, with a session on the primary behind it.
//
// An error never claims falsely that a write had no effect (guarantee P8). A call fails with command.ErrNotForwarded
// only if the primary has certainly executed nothing, so that the caller may retry on the next primary. Any other error
// means that the outcome is unknown.
//
// Calls have no deadline. They are canceled when the view names another primary (primary_change.go), or when the
// primary stops answering probes (liveness.go).
package forward
