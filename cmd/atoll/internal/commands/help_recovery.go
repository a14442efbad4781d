package commands

import (
	"fmt"
	"strings"
)

// recovery is the command that recovers from one kind of mistake or loss.
type recovery struct {
	happened string
	command  string // Without the program's name.
}

// recoveries returns the table that atoll --help and docs/backup.md show, from the smallest loss to the largest.
func recoveries() []recovery {
	return []recovery{
		{"keys were deleted or overwritten", "ns restore"},
		{"a namespace was flushed", "ns unflush"},
		{"a namespace was deleted", "ns undelete"},
		{"a failover lost the last writes", "lost restore"},
		{"the admin token is lost", "token recover"},
		{"a data node's files are damaged", "node replace-data"},
		{"no in-sync node will come back", "group set-primary --accept-loss"},
		{"the metadata is from an older disk", "meta recover"},
		{"most metadata nodes are lost", "meta restore"},
		{"the active region is lost", "region promote"},
		{"the whole cluster is lost", "server --from"},
		{"the same, with separate metadata nodes", "backup restore"},
	}
}

// recoveryHelp formats recoveries for the description of the root command.
func recoveryHelp() string {
	width := 0
	for _, r := range recoveries() {
		width = max(width, len(r.happened))
	}
	var text strings.Builder
	text.WriteString("If something is wrong, begin with atoll status. These commands recover:")
	for _, r := range recoveries() {
		fmt.Fprintf(&text, "\n  %-*s   atoll %s", width, r.happened, r.command)
	}
	return text.String()
}
