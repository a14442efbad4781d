package importer

import "slices"

// A transaction of Redis before 7 may hold commands that failed at the source too. IMPORT APPLY with LENIENT goes on after such a command, but doesn't say
// which one failed, and it may as well have failed only here. So a lenient batch takes up to three steps:
//
//  1. It is sent as STRICT. Usually nothing fails, and that is all.
//  2. After a failure it is sent as a trial: without the commands that have failed so far, and with a last command that the node always refuses, so that
//     nothing is written. Each trial finds one more failure, until the node gets to that last command.
//  3. The whole batch is sent as LENIENT, with the failures counted in its position. The failed commands are part of it, since a script keeps what it wrote
//     before its error. A command that the node can't execute at all, such as an unknown one, is refused here.

// trialEnd is the last command of a trial. The node refuses it, because it is no write.
var trialEnd = Command{Args: [][]byte{[]byte("PING")}}

// commandFailed takes the failure of the i-th command of the oldest batch in step 1 or 2, and prepares the batch for its next attempt.
func (t *Target) commandFailed(i int, r *Refusal) {
	b := t.sent[0]
	switch {
	case b.whole == nil:
		b.whole = &batch{body: slices.Clone(b.body), words: b.words, items: slices.Clone(b.items)}
		b.addCommand(&trialEnd)
	case i == len(b.items)-1:
		b.kind, b.body, b.words, b.items, b.whole = applyCounted, b.whole.body, b.whole.words, b.whole.items, nil
		return
	}
	b.leaveOut(i)
	b.uncounted++
	t.noteInSent(newNote(LeftOut, "command of a transaction, which may have failed at the source too: "+r.Text, r.Command))
}
