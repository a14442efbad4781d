// Package kvrocks imports all namespaces of an Apache Kvrocks server while that server keeps serving its clients.
//
// The import uses the source's write-ahead log only to learn which keys have changed, and reads the values with
// ordinary commands. It records the log position, copies each namespace, and then rereads changed keys until there are
// no more. A log position is valid only for the process that reported it: after a failover or a restart, the same
// sequence numbers may stand for other changes. The same holds for a replica after a full sync, which a fingerprint of
// the log reveals. In these cases, or if the log no longer reaches back far enough, the copy starts over.
//
// Namespaces and tokens are not in the log (unless repl-namespace-enabled is set), so their list is compared at every
// poll.
//
// Kvrocks before 2.10 has no command for reading its log. With such a source, the import repeats a full pass until no
// write happens during a pass.
//
// Begin reading at Source, then attempt and tenant. Package scan has the workarounds for Kvrocks' SCAN and DUMP.
package kvrocks
