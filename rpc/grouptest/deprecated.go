package grouptest

// Deprecated: Use CheckInvariants.
func (w *World) Check() string { return w.CheckInvariants() }

// Deprecated: Use CheckRecovery.
func (w *World) Heal(gone int) string { return w.CheckRecovery(gone) }

// Deprecated: Use CanContinueWithout.
func (w *World) Whole(gone int) bool { return w.CanContinueWithout(gone) }
