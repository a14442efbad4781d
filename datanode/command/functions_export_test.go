package command

// LongScripts returns the number of long-running scripts in the session's namespace.
func (s *Session) LongScripts() int { return s.ns.state.long.Len() }
