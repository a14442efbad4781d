package consensus

import "github.com/hashicorp/raft"

// retryingTransport lets a leader get past a follower whose log starts right after the previous entry of an append.
//
// A hashicorp/raft follower looks for the previous entry only at the end of its log and in its log store, not in its
// snapshot. Suppose it installs a snapshot that ends at index S and stores the entries from S+1 on, but its response is
// lost. The leader repeats the append, and the follower rejects it, because its log store lacks S. The leader backs up
// to the start of its own log, sends the same snapshot, and is rejected again. This lasts until the leader changes or
// takes a newer snapshot.
//
// So a rejected append is sent once more, with its first entry as the previous entry. That is the request that Raft
// would build if its next index for the follower were one higher, and the follower checks it as usual. If the follower
// accepts it, then it has the first entry, and by Raft's Log Matching property all earlier ones. The success therefore
// holds for the original request too.
//
// The retry must skip only one entry. A follower that has installed an older snapshot than its own can lack entries
// between that snapshot and its log. It would accept a later previous entry, and panic when it applies the missing ones.
type retryingTransport struct{ pinnedTransport }

// AppendEntries implements raft.Transport. Pipelining is off (MaxRPCsInFlight is 1), so every append goes through it.
func (t retryingTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if err := t.pinnedTransport.AppendEntries(id, target, request, response); err != nil {
		return err
	}
	// A follower sets NoRetryBackoff only if the check of the previous entry has failed.
	if response.Success || !response.NoRetryBackoff || len(request.Entries) == 0 || response.LastLog < request.Entries[0].Index {
		return nil
	}
	first, retry := request.Entries[0], *request // a copy, because Raft reads the request to record the follower's progress
	retry.PrevLogEntry, retry.PrevLogTerm, retry.Entries = first.Index, first.Term, request.Entries[1:]
	*response = raft.AppendEntriesResponse{}
	return t.pinnedTransport.AppendEntries(id, target, &retry, response)
}
