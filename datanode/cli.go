package datanode

import (
	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/exporter"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/spf13/cobra"
)

// Command describes a command that the node serves, for help and completion in a command-line client.
type Command struct {
	Name    string // In lower case. For a subcommand, only the second word.
	Args    string // Argument syntax: [x] is optional, and (x|y) is a required choice.
	Group   string
	Since   string // The Redis version that introduced the command.
	Summary string
	Subs    []Command
}

// Commands returns all commands that a node serves, in the order in which COMMAND lists them.
func Commands() []Command { return describeCommands(command.All()) }

func describeCommands(specs []family.Spec) []Command {
	var list []Command
	for i := range specs {
		s := &specs[i]
		list = append(list, Command{s.Name, s.Args, s.Group, s.Since, s.Summary, describeCommands(s.Subs)})
	}
	return list
}

// SplitInline splits a line into arguments by the rules for inline commands. It overwrites line. ok is false if the
// quotes are unbalanced.
func SplitInline(line []byte) (words []string, ok bool) { return resp.SplitInline(line) }

// InspectCommands returns the CLI subcommands that inspect the store files of a stopped node.
func InspectCommands() []*cobra.Command { return store.InspectCommands() }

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
