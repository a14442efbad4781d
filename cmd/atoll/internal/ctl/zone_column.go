package ctl

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
)

// addZoneColumn appends the column ZONE to a table that has one row for each node, unless no node has a zone. Only a terminal shows it.
func addZoneColumn[T any](t *cli.Table, nodes []T, zone func(T) string) {
	if !slices.ContainsFunc(nodes, func(node T) bool { return zone(node) != "" }) {
		return
	}
	t.Header = append(t.Header, "ZONE")
	t.TerminalColumns++
	for i, node := range nodes {
		t.Rows[i] = append(t.Rows[i], cmp.Or(cli.Escape(zone(node)), "-"))
	}
}
