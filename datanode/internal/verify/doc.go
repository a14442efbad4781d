// Package verify compares a copy of a database with its source, key by key. It is the comparison of every import and export.
// Begin reading at Comparison.Run, and then Diff.
//
// The simple way is to list the source's keys, and to compare the DUMP of each on both sides. That isn't enough:
//
//   - The copy may have keys that the source lacks. So the keys of both sides are listed. A key that the source has was compared
//     with the source's keys, so only those keys of the copy are read that the source lacks.
//   - Servers encode the same value differently. So each side's value is reduced to a Fingerprint that doesn't depend on the
//     server, and Diff compares two fingerprints. Tolerance lists all that may differ between them.
//   - The two sides can't be read at the same moment. Writes may be on their way to the copy, and a key may expire between the
//     two reads. So a key that differs is only a suspect at first, and is reported if it also differs in every recheck. A recheck
//     compares the whole key again. Suspects are collected, so that many share the pause before a recheck.
//
// A comparison must never report a false success. A read that fails ends it with an error. A value that the source has no command
// to read is a difference, unless the caller tolerates that and the copy lacks the key.
//
// Function libraries are few, so DiffLibraries compares their code directly.
//
// The package has no connections. Its callers implement Database, because they reach their servers differently, and each has its
// own texts for the kinds of difference:
//
//	caller                source                copy                  values are read by
//	importer.Live.Verify  a Redis or an Atoll   a namespace           the importer's inspector
//	scan.Comparison       a Kvrocks             a namespace           scan.Reader
//	exporter              a namespace           a server or cluster   the inspector, through importer.KeyComparer
//
// The inspector reads values in pages, and only hashes them. scan.Reader is the reader that copies a Kvrocks, so it knows that
// server's defects, and converts each value as the import does.
package verify
