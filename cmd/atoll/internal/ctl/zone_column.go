package ctl

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
)

// addZoneColumn appends the column ZONE to a table that has one row for each node, unless no node has a zone.
func addZoneColumn[T any](t *cli.Table, nodes []T, zone func(T) string) {
	if !slices.ContainsFunc(nodes, func(node T) bool { return zone(node) != "" }) {
		return
	}
	t.Header = append(t.Header, "ZONE")
	for i, node := range nodes {
		t.Rows[i] = append(t.Rows[i], cmp.Or(cli.Escape(zone(node)), "-"))
	}
}
