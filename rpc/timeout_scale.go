package rpc

import "time"

// TimeoutScale multiplies the timeouts after which a process gives up on a slow peer. It is for machines that stall,
// such as a busy test machine. The zero value means 1.
//
// Only timeouts that decide when to give up may be scaled, so the nodes of a cluster may have different scales. The
// primary's lease is not scaled: its length is part of the group's record, which all nodes share.
type TimeoutScale int

// Scale returns the scaled timeout.
func (s TimeoutScale) Scale(timeout time.Duration) time.Duration {
	return timeout * time.Duration(max(s, 1))
}
