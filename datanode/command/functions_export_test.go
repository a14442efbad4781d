package command

// LongScripts returns how many long scripts the session's namespace counts.
func (s *Session) LongScripts() int { return int(s.ns.state.long.count.Load()) }
