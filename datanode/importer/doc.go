// Package importer copies the data of other servers into namespaces. It is a client of both sides: of the source, and
// of any node of the cluster. So no node ever connects to a user-supplied address, the source's credentials stay with
// the operator, and files and live servers take the same path.
//
// A source reads its server or file, and passes what it finds to a Target: values in RDB encoding (Load), and commands
// that modify them (Apply). Each such call is a unit. In between, the source reports a mark, which is an opaque string
// from which it can resume. The Target packs units into batches, and the node writes each batch together with the
// import's position as one log entry. So each unit is applied exactly once, whether the process, a connection or the
// node fails: the Target asks the node for the position, and only resends what follows it. A source only has to obey
// one rule: started at the same mark, it must produce the same units in the same order.
//
// A source that can't do that, because it reads keys in no stable order, must make its units idempotent, such as a Load
// that replaces or a DEL. It must only report marks from which it can resume.
//
// Each shard of a namespace stores its own position, and counts only the units that it gets. The Target divides the units by their keys'
// slots. A source resumes from the oldest position.
//
// Anything that doesn't arrive unchanged is noted in the Target, which stores the counts with the position. See Report.
//
// Live.Verify compares the result with the source. Package verify explains how.
//
// Start reading at Target.
package importer
