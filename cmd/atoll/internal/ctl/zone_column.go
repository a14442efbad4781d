package ctl

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/cluster/region"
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

// addRegionColumn is like addZoneColumn, for the column REGION.
func addRegionColumn[T any](t *cli.Table, nodes []T, regionOf func(T) (name string, standby bool)) {
	cells := make([]string, len(nodes))
	for i, node := range nodes {
		cells[i] = regionText(regionOf(node))
	}
	if !slices.ContainsFunc(cells, func(cell string) bool { return cell != region.Default }) {
		return
	}
	t.Header = append(t.Header, "REGION")
	t.TerminalColumns++
	for i, cell := range cells {
		t.Rows[i] = append(t.Rows[i], cli.Escape(cell))
	}
}

func regionText(name string, standby bool) string {
	name = cmp.Or(name, region.Default)
	if standby {
		return name + " (standby)"
	}
	return name
}
