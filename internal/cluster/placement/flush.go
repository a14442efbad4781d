package placement

// FlushNumber returns the number for a flush of several shards, which is higher than last. Numbers are ordered by their
// time in Unix milliseconds, and stay below 2^53. Their low bits name the group that chose them, or 0 for the metadata
// service, because a cluster client flushes all groups in the same millisecond.
func FlushNumber(nowMS int64, last uint64, group uint32) uint64 {
	const groupBits = 10
	return max(uint64(max(nowMS, 0)), last>>groupBits+1)<<groupBits | uint64(group)%(1<<groupBits)
}
