package server

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/grpclog"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/logqueue"
	"github.com/atolldb/atoll/rpc/metric"
)

// fatalFlushMax bounds how long a node that must not go on waits for its last lines to be written.
const fatalFlushMax = time.Second

// newLog returns the command's log, which begins with the warnings about the config file.
func newLog(c *config.Config, w io.Writer) *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.Text("log-level"))); err != nil {
		panic(err) // The configuration table allows only slog's level names.
	}
	log := newLogAtLevel(c, w, level)
	for _, warning := range c.FileWarnings {
		log.Warn("the config file is not read as it was typed: see docs/reference/files.md", "problem", warning)
	}
	return log
}

func newLogAtLevel(c *config.Config, w io.Writer, level slog.Level) *slog.Logger {
	options := &slog.HandlerOptions{Level: level}
	if c.Text("log-format") == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// openLog gives the node a log that never blocks.
func (n *node) openLog() {
	n.logQueue = n.program.QueueStderr(n.droppedLinesNotice)
	n.log = newLog(n.config, n.program.Stderr)
	if n.config.Machine.IsReal() {
		captureLibraryLogs(n.log, n.program.Environ)
	}
}

// droppedLinesNotice returns the line that stands for a gap in the log, whatever log-level is.
func (n *node) droppedLinesNotice(dropped uint64) []byte {
	var line bytes.Buffer
	newLogAtLevel(n.config, &line, slog.LevelWarn).Warn("log lines were dropped, because stderr was too slow or failed", "lines", dropped)
	return line.Bytes()
}

// captureLibraryLogs redirects the two loggers of the whole process, which would otherwise write to stderr themselves: that of
// package log, which net/http's client and bbolt use, and that of gRPC.
func captureLibraryLogs(log *slog.Logger, environ []string) {
	slog.SetDefault(log)
	slog.SetLogLoggerLevel(slog.LevelWarn)

	// gRPC also passes each line to the writers of all lower severities, so only one of them is set.
	handler := log.With("part", "grpc").Handler()
	at := func(level slog.Level) io.Writer { return slog.NewLogLogger(handler, level).Writer() }
	switch grpcSeverity(environ) {
	case "info":
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(at(slog.LevelInfo), io.Discard, io.Discard))
	case "warning":
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, at(slog.LevelWarn), io.Discard))
	default:
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, at(slog.LevelError)))
	}
}

// grpcSeverity returns the lowest severity that gRPC's own variable asks for, in lower case.
func grpcSeverity(environ []string) string {
	for _, variable := range environ {
		if value, ok := strings.CutPrefix(variable, "GRPC_GO_LOG_SEVERITY_LEVEL="); ok {
			return strings.ToLower(value)
		}
	}
	return ""
}

// fatal exits without closing anything but the log. It is called when continuing could lose or corrupt data.
func (n *node) fatal(err error) {
	n.log.Error("exiting, because the state of the disk is unknown", "err", err)
	n.logQueue.Close(fatalFlushMax)
	n.config.Machine.Exit(1)
}

func logMetrics(queue *logqueue.Queue) prometheus.Collector {
	return metric.New(nil, func(emit func(uint64, ...string)) { emit(queue.Dropped()) },
		metric.Of("atoll_logging_dropped_lines_total", "Lines of the process's log that were dropped, because stderr was too slow or failed.",
			func(lines uint64) float64 { return float64(lines) }))
}
