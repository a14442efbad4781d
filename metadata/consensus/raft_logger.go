package consensus

import (
	"context"
	"log/slog"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// newRaftLogger sends Raft's lines to slog.
func newRaftLogger(log *slog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name: "raft", Level: hclog.Info, Output: raftLines{log}, DisableTime: true,
	})
}

// raftLines forwards Raft's log lines, such as "[WARN] raft: heartbeat timeout reached: last-leader-id=a", to slog.
type raftLines struct{ log *slog.Logger }

// Write implements io.Writer; hclog calls it once per line.
func (w raftLines) Write(line []byte) (int, error) {
	level, text, _ := strings.Cut(strings.TrimSpace(string(line)), "]")
	l := slog.LevelDebug // Raft's informational lines are for its developers
	switch level {
	case "[WARN":
		l = slog.LevelWarn
		// This message is normal at every start of a single-node cluster.
		if strings.HasSuffix(text, "starting election: last-leader-addr= last-leader-id=") {
			l = slog.LevelDebug
		}
	case "[ERROR":
		l = slog.LevelError
	}
	w.log.Log(context.Background(), l, strings.TrimPrefix(strings.TrimSpace(text), "raft: "), "part", "raft")
	return len(line), nil
}
