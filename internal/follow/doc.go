// Package follow copies a live Atoll namespace to a Target, and keeps the copy current. It serves both "atoll export --to" and
// imports from another Atoll.
//
// The command CHANGES names the keys that have changed in a shard, and the Follower copies their present values. It takes a
// cursor, deletes the target's keys that the source lacks, and scans the source. It reads the feed between the pages of both
// walks, so changed keys never pile up in memory. One goroutine copies all values, so a later read is always written later.
//
// That would suffice if neither side could lose writes. Since both can, three rules must hold:
//
//   - Reads are bracketed. A primary shows writes before they are committed. If a failover loses one, no later entry names its
//     key. So a batch of reads is only used if CHANGES HEAD, which waits for the commit, names the same epoch before and after it.
//   - The target stores that head before it gets the batch. A forced failover can lose committed entries which the batch
//     reflects, but which the read cursor has not reached. The head is checked in every new epoch, and when a run resumes.
//   - The target stores the read cursor after the data. A target that loses its last writes then loses the cursor with them.
//
// If a cursor can't be continued, that shard's slots are pruned and scanned again. The target is never flushed.
//
// Begin reading at Follower.Run, then shard.read.
package follow
