// Package replog is a group's replicated log: numbered entries in checksummed segment files.
//
// On the primary the log is the source of truth, and the Pebble store is derived from it. On a replica it holds the
// entries that the primary sent. Read entry.go for the entry format, log.go for appending and fsyncing, recover.go for
// crash recovery, reader.go for reading, and commitindex.go for how much of the log may be applied. DESIGN.md gives the
// reasons.
package replog
