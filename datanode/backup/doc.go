// Package backup copies a node's saves (snapshots of its store) and its replication log to a directory or an
// S3-compatible bucket, and reads them back.
//
// Objects are named by their content, so an sstable that an earlier backup has stored is not uploaded again. Backups
// are therefore incremental, although each one is complete by itself. The log is archived in parts, and a backup plus
// the later parts can restore any point in time since. Start reading at repo.go. create.go makes backups,
// log_archive.go stores the log, retention.go deletes old backups, and DESIGN.md has the formats.
package backup
