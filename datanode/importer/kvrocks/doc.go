// Package kvrocks imports an Apache Kvrocks with all of its namespaces while it keeps serving its clients.
//
// The import takes from the source's log only which keys have changed, and reads their values from the keys. So it notes the log's position, copies each
// namespace, and reads the changed keys again until there are no more. A position is valid only in the process that gave it: after a failover or a restart
// the same sequence numbers may stand for other changes. Then, and when the log no longer reaches back far enough, the copy starts over.
//
// Namespaces and tokens are not in the log (unless repl-namespace-enabled is set), so their list is compared at every poll.
//
// A Kvrocks before 2.10 has no command for its log. There everything is read a second time, until no write falls into such a pass.
//
// Begin reading at Source, then attempt and tenant. Package scan has the workarounds for Kvrocks' SCAN and DUMP.
package kvrocks
