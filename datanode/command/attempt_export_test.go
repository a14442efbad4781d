package command

import "log/slog"

// SetLog replaces the executor's logger.
func (e *Executor) SetLog(log *slog.Logger) { e.log = log }
