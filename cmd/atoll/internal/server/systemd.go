package server

import (
	"log/slog"

	"github.com/coreos/go-systemd/v22/daemon"
)

// notify reports the process's state to a supervisor that has set NOTIFY_SOCKET, as systemd does with Type=notify.
func notify(log *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.Warn("can't notify the supervisor", "state", state, "err", err)
	}
}
