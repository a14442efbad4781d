// Package lost preserves the writes that a failover has lost: writes that only one node has when it rejoins its group.
// They are stored in a list that has each key once, with its last value on that node. An operator can inspect the list,
// and write back the keys that no client has changed since.
//
// A list is a directory. It is built under a temporary name, and renamed once all its files are fsynced:
//
//	list.json  the Summary, with the number of keys per namespace
//	keys       each key's name, and its value in the format of Redis' DUMP
//	index      each key's offset in keys, and its hash
//	state      each key's State, and the last entry of the primary's log that the states reflect
//
// The first three files never change. Writer and List implement this format.
//
// A Manager does the rest, in this order: preserve.go decides what to preserve before the primary's data replaces the
// node's, list_build.go builds a list, mark_changed_keys.go marks the keys that the cluster has changed since, and
// operator_requests.go answers the operator. changed_keys_stream.go and writeback.go hold the primary's side.
// member_logs.go reads the entries that the primary's log lacks, and unlisted.go covers lost writes that are in no list.
// other_holders.go keeps an older lost value from winning over a later one on another node.
// moved_namespaces.go deals with namespaces that leave or enter the group, and shards.go with sharded ones.
// undone_splits.go lists the writes that are lost when the promotion of a region undoes a split.
package lost
