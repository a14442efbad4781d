package command

import "github.com/atolldb/atoll/datanode/internal/budget"

// Budget returns the node's memory budget.
func (e *Executor) Budget() *budget.Node { return e.budget }

// Memory returns the account of the session's namespace, nil while the session is in none.
func (s *Session) Memory() *budget.Account {
	if s.stats == nil {
		return nil
	}
	return s.stats.memory
}
