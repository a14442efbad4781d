package pebblecheck

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/tool"
	"github.com/spf13/cobra"
)

// Commands builds the CLI commands of Pebble's own read-only debug tool. It leaves out the commands that open the
// database, because they reject the store's options, which allow no compaction during an open.
func Commands(comparer *pebble.Comparer, filter pebble.FilterPolicy) []*cobra.Command {
	o := &pebble.Options{Comparer: comparer}
	o.EnsureDefaults()
	t := tool.New(tool.DefaultComparer(o.Comparer), tool.Filters(filter), tool.KeySchemas(o.KeySchemas[o.KeySchema]))
	keep := map[string][]string{
		"manifest": {"check", "dump", "summarize"},
		"sstable":  {"check", "layout", "properties", "scan", "space"},
		"find":     nil,
		"lsm":      nil,
	}
	var list []*cobra.Command
	for _, c := range t.Commands {
		subs, ok := keep[c.Name()]
		if !ok {
			continue
		}
		for _, sub := range c.Commands() {
			if !slices.Contains(subs, sub.Name()) {
				c.RemoveCommand(sub)
			}
		}
		list = append(list, c)
	}
	return list
}
