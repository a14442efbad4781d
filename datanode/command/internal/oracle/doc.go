// Package oracle has only tests. They send the same commands, most of them random, to Atoll and to a real Redis or Kvrocks,
// and compare the replies. They skip if that server is missing.
//
// Start reading at oracle_test.go, which has the comparison and the table of families. Most other files draw the commands of
// one family, or run the comparison under one condition, such as moves or shards. Examples with fixed replies belong in the
// transcripts of package family.
package oracle
