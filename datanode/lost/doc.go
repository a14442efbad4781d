// Package lost keeps lists of writes that one node alone had when it came back to its group: those that a failover has lost. A list has each key
// once, with what that node held of it at last, so it can be shown to an operator, and written back where nobody has changed the key since.
//
// A list is a directory, which is made under another name and renamed once all of it is fsynced:
//
//	list.json  what the list is about, and how much there is of which namespace
//	keys       for each key its name, and the value in the form of Redis' DUMP
//	index      where each one begins, and its hash
//	state      which of them the cluster has changed since, or has again, and up to which entry of its log that is known
//
// The first three never change. Writer and List implement this format.
//
// A Manager does the rest, in this order: preserve.go decides what to keep before the primary's data replaces the
// node's, build.go makes a list, refresh.go marks the keys that the cluster has changed since, and serve.go answers the
// operator. edits.go and writeback.go hold the primary's side.
package lost
