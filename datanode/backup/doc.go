// Package backup copies a node's saves and its log to another place, a directory or S3-compatible storage, and reads them back from there.
//
// Objects are named by their content, so a table that an earlier backup has stored is not sent again: that makes a backup
// incremental, and yet each is whole by itself. Entries of the log follow in parts, so that a backup and the parts behind it give any
// second since. Start reading at repo.go; run.go makes backups, entries.go has the log, keep.go says what goes, and DESIGN.md has the formats.
package backup
