package family

import "github.com/atolldb/atoll/datanode/datatype"

// ErrorCodes is the length of the result of Reply.Errors.
//
// Deprecated: Use CountedCodes.
const ErrorCodes int = otherCode + 1

// Errors is like ErrorCounts, but counts the codes from index ErrorCodes on as "other".
//
// Deprecated: Use ErrorCounts.
func (r *Reply) Errors() *[ErrorCodes]uint32 {
	all := r.ErrorCounts()
	if all == nil {
		return nil
	}
	counts := [ErrorCodes]uint32(all[:])
	for _, n := range all[ErrorCodes:] {
		counts[otherCode] += n
	}
	return &counts
}

// Deprecated: Use TakeErrorFlag.
func (r *Reply) Erred() bool { return r.TakeErrorFlag() }

// Deprecated: Use ResetErrorCounts.
func (r *Reply) Forget() { r.ResetErrorCounts() }

// Deprecated: Use NewEmpty.
func (r *Reply) Like() *Reply { return r.NewEmpty() }

// Deprecated: Use RequestMemory.
func (r *Reply) Announce(n int) bool { return r.RequestMemory(n) }

// Deprecated: Use BufferBytes.
func (r *Reply) Held() int { return r.BufferBytes() }

// Deprecated: Use RecentlyLarge.
func (r *Reply) Large() bool { return r.RecentlyLarge() }

// Deprecated: Use MoveTailBefore.
func (r *Reply) PutBefore(at, end int) { r.MoveTailBefore(at, end) }

// Deprecated: Use WithFinder.
func (k Keys) FoundBy(find func(args [][]byte, dst []int) []int) Keys { return k.WithFinder(find) }

// Deprecated: Use SingleRowLimits.
func (e *Env) Packing() *datatype.Limits { return e.SingleRowLimits() }

// Deprecated: Use SimpleString.
func (r *Reply) Simple(s string) { r.SimpleString(s) }
