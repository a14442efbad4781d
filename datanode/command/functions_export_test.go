package command

// LongScripts returns the number of long-running scripts in the session's namespace.
func (s *Session) LongScripts() int { return int(s.ns.state.long.count.Load()) }
