package datanode

import "github.com/atolldb/atoll/datanode/internal/exporter"

type (
	// Export copies a live namespace into a Redis, Valkey or Kvrocks. It is a client of both sides, and needs no node of its own.
	Export = exporter.Export
	// ExportSet is the exports of several namespaces into one server, which begin and finish together.
	ExportSet = exporter.Set
	// ExportConfig describes an Export.
	ExportConfig = exporter.Config
	// ExportResult says what an Export has done.
	ExportResult = exporter.Result
)

// ErrExportSuperseded means that a newer run of the same export has taken over.
var ErrExportSuperseded = exporter.ErrSuperseded
