// Package scan copies keys as any client may read them: SCAN names them, and DUMP or the commands of their types return their values. It is for
// servers that don't allow replication. Package kvrocks reads its keys with it too.
//
// Nothing here is atomic on the source's side. A key may change between two commands, or after it was read. So each source tracks which keys have
// changed since before the copy began, and reads those again until there are no more. Everything that is given to the target is safe to repeat: a
// value that replaces the key, or a DEL.
//
// Begin reading at Reader and Cursor, then Source.
package scan
