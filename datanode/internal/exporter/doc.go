// Package exporter copies live namespaces into a Redis, a Valkey, a Kvrocks or a Redis Cluster. Package follow reads a
// namespace and its feed of changes. This package is the target of that follower, and has the steps before and after it.
// Package verify compares the result with the namespace. Begin reading at Set.Run.
//
// An export overwrites a server that someone may need, and stops a tenant. So it first makes a plan, which only reads, and which
// is all that a dry run does. It then tries what only a write can show, under reserved names. Whatever can be refused is refused
// by then.
//
// Writing the values and remembering a cursor locally would not be enough, because the target replicates asynchronously, and
// may lose acknowledged writes in a failover. So all state is stored in the target, in the first of the export's databases, after
// the data that it describes:
//
//   - Each primary has a checkpoint key. It is written on the same connection as the primary's data, so a promoted replica
//     that has a checkpoint also has the writes before it. After any broken connection or redirection, the export reads the
//     checkpoints again. They are only valid for the division of slots in which they were written.
//   - Each primary has a ledger, which is a hash of the keys that didn't arrive unchanged. The report is computed from the
//     ledgers, so it covers earlier runs, counts a key once, and forgets a key that was deleted or has arrived since.
//   - One owner key names the newest run. Two runs would overwrite new values with old ones, so a run checks that key before
//     each batch. A batch that is already on its way is fenced, as fence.go explains.
//
// The last step removes the checkpoints first and the owner key last. If it is interrupted, the next run still recognizes the
// target as its own, and copies everything again instead of trusting a partial ledger.
package exporter
