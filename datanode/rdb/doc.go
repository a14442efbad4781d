// Package rdb reads and writes RDB files, the snapshot format that Redis and Valkey save to disk and send to new
// replicas. A file is a version header followed by records, each of which is a key with its value or information about
// the server.
//
// Reader doesn't decode values. It finds the end of each value, and returns its type byte (the "form") and its bytes,
// which are a DUMP payload without the ten-byte footer. Package datatype interprets them. So a file of 100 GB is read
// with the memory of its largest value. Decoder is the grammar of values, which both packages use.
//
// Start reading at Reader. Log builds on it to read append-only files, and returns their commands as records of the
// kind Command. Writer writes files that redis-server 7.0 can load.
package rdb
