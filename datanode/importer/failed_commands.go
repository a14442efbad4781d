package importer

import "slices"

// A transaction from Redis before 7 may contain commands that failed at the source too. IMPORT APPLY with LENIENT
// continues after a failed command, but doesn't say which command failed. The user needs to know, since the command may
// have failed only in Atoll. So such a batch takes up to three steps:
//
//   1. The batch is sent as STRICT. Usually nothing fails, and the batch is done.
//   2. After a failure, a trial batch is sent. It omits the commands that have failed so far, and ends with a command
//     that the node always rejects, so nothing is written. Each trial finds one more failure, until the node reaches
//     the final command.
//   3. The whole batch is sent as LENIENT, and its position records the number of failures. The failed commands are
//     included, since a script keeps what it wrote before its error. A command that the node can't execute at all, such
//     as an unknown command, is rejected in this step.

// trialEnd is the last command of a trial batch, which is sent only to find failing commands. The node rejects PING
// because it is not a write, and so writes nothing of the batch.
var trialEnd = Command{Args: [][]byte{[]byte("PING")}}

// handleCommandFailure handles the failure of command i of the oldest batch, during the search for failing commands. It
// prepares the batch for its next attempt.
func (w *shardWriter) handleCommandFailure(i int, r *Refusal) {
	b := w.sent[0]
	switch {
	case b.whole == nil:
		b.whole = &batch{body: slices.Clone(b.body), words: b.words, items: slices.Clone(b.items)}
		b.addCommand(&trialEnd)
	case i == len(b.items)-1:
		b.kind, b.body, b.words, b.items, b.whole = applyCounted, b.whole.body, b.whole.words, b.whole.items, nil
		return
	}
	b.removeItem(i)
	b.uncounted++
	w.reportForOldestBatch(newNote(LeftOut, "command of a transaction, which may have failed at the source too: "+r.Text, r.Command))
}
