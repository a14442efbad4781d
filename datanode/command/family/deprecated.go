package family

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
