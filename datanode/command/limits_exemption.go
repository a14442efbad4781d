package command

// Exempt sessions.
//
// An operator's tool, such as an export, reads every key of a namespace. As an ordinary client it would use up the tenant's rates, and
// make all keys look equally recent to eviction. So an operator can create a token that is exempt (tenant.Grant.Exempt). Every node
// takes the exemption from its own record of the token, and so it holds on every route. The admin API's key browser has it too, unless
// the caller is the tenant.
//
//   - The session has no restrictions. It pays no rates, has no limit on execution time, and tracks no accesses for eviction.
//   - It can't write, and a transaction can't gain or lose the exemption halfway. So no write runs without restrictions.
//   - It counts neither in the namespace's usage, to which soft limits apply, nor in its hits, misses and hot keys.
//   - It doesn't share a batch with sessions that aren't exempt, because a batch is measured and checked as a whole.
//   - All exempt sessions of a node share one exectime.Meter, and so together get the share of the processors that one namespace gets (P9).
//
// CLIENT LIST, MONITOR and the slow log show an exempt session like any other.

const errExemptionInMulti = Error("ERR a transaction can't switch between a token that is exempt from the namespace's limits and one that isn't")

// isExempt reports whether the session reads for an operator.
func (s *Session) isExempt() bool { return s.auth.grant.Exempt }

// countsInUsage reports whether this node counts the session's commands in its namespace's usage.
func (s *Session) countsInUsage() bool { return s.kind.has(countsTowardsUsage) && !s.isExempt() }

// bindRestrictions must follow each change of the session's shard or grant.
func (s *Session) bindRestrictions() {
	s.ns.restrictions = s.ns.shard.restrictions
	if s.isExempt() {
		s.ns.restrictions = nil
	}
}
