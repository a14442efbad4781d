// Package exporter copies a live namespace into a Redis, a Valkey, a Kvrocks or a Redis Cluster. Package follow reads the
// namespace and its feed of changes. This package is the target of that follower, and has the steps before and after it.
//
// Writing the values and remembering a cursor locally would not be enough, because the target replicates asynchronously, and
// may lose acknowledged writes in a failover. So all state is stored in the target, after the data that it describes:
//
//   - Each primary has a checkpoint key. It is written on the same connection as the primary's data, so a promoted replica
//     that has a checkpoint also has the writes before it. After any broken connection or redirection, the export reads the
//     checkpoints again. They are only valid for the division of slots in which they were written.
//   - Each primary has a ledger, which is a hash of the keys that didn't arrive unchanged. The report is computed from the
//     ledgers, so it covers earlier runs, counts a key once, and forgets a key that was deleted or has arrived since.
//   - One owner key names the newest run. Two runs would overwrite new values with old ones, so a run checks that key before
//     each batch, and a new run closes the connections of its predecessor, which fences a batch in flight.
//
// The last step removes the checkpoints first and the owner key last. If it is interrupted, the next run still recognizes the
// target as its own, and copies everything again instead of trusting a partial ledger.
package exporter
