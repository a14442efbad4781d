// Package restore restores a namespace to a point in time, as a background job on the group's primary.
//
// Package save rebuilds the data of that time in a temporary store. The job copies the rows from there into staged
// keyspaces, which are key ranges that clients can't see yet. One final log entry switches the namespace's databases
// over to these keyspaces. So clients see either the old data or all of the restored data. If a crash, a failover or a
// full disk interrupts the job, the staged rows stay invisible and are deleted in the background.
//
// The job runs in the group that owns the target. If another group served the source at that time, that group's primary
// rebuilds the data and sends it (send.go and receive.go). If that group is down or gone, the job reads its backups.
// placement.go has the checks. If a primary's own log doesn't cover the time, one of its replicas sends the data (replica_source.go).
//
// If the source or the target has several shards, one job coordinates such jobs in all groups: see shards_coordinator.go.
//
// A restore of selected keys instead writes the keys one by one, as a client would.
//
// Operators' restores start at once or are refused. Those of namespaces' owners are queued: see owner_queue.go.
//
// Start reading at manager.go.
package restore
