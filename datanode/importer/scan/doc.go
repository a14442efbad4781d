// Package scan copies keys with ordinary client commands: SCAN lists the keys, and DUMP or the commands of each type
// read the values. It is for servers that don't allow replication. Package kvrocks uses it to read keys too.
//
// No read is atomic on the source: a key may change between two commands, or after it was read. So each Source tracks
// the keys that have changed since before the copy began, and rereads them until there are no more. Every write to the
// target is idempotent: it is either a value that replaces the key, or a DEL.
//
// Comparison reads both sides with a Reader, and leaves the rest to package verify.
//
// Begin reading at Reader and Cursor, then Source.
package scan
