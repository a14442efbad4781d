// Package backupjob runs a data node's backups. Package backup defines the stored format, and this package decides what
// is uploaded and when. A backup destination is where backups are stored: a directory or an S3 bucket with a prefix.
// The package also opens stores without a running node, to roll a backup forward or to verify a directory (OfflineOptions).
//
// One node makes the backups of its whole group. The metadata leader renews that assignment every few seconds, and
// the schedule is part of the view. The Scheduler keeps no state on disk: the storage itself says which backups exist
// and how far the log is uploaded. Another node can therefore take over at any time, and it does no harm if two nodes
// both believe that they are assigned.
//
// Fetch downloads a backup and rolls it forward to a point in time, without a running cluster.
package backupjob
