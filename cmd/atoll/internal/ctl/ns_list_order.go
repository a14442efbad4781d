package ctl

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// namespaceOrder returns the comparison for the flag --sort of "atoll ns list".
func namespaceOrder(sort string) (func(a, b adminapi.Namespace) int, error) {
	switch sort {
	case "": // The order of the API.
		return func(_, _ adminapi.Namespace) int { return 0 }, nil
	case "name":
		return func(a, b adminapi.Namespace) int { return strings.Compare(a.Name, b.Name) }, nil
	case adminapi.SortGroup:
		return func(a, b adminapi.Namespace) int { return cmp.Compare(a.Groups()[0], b.Groups()[0]) }, nil
	case "size", adminapi.SortBytes:
		return func(a, b adminapi.Namespace) int {
			first, _ := reportedSize(a)
			second, _ := reportedSize(b)
			return cmp.Compare(second, first)
		}, nil
	}
	return nil, fmt.Errorf("--sort: %q is not one of name, group or size", sort)
}

func reportedSize(n adminapi.Namespace) (size cli.ByteSize, known bool) {
	if n.Usage == nil || n.Usage.Bytes == nil {
		return 0, false
	}
	return cli.ByteSize(*n.Usage.Bytes), true
}

// sizedNamespaceTable is a list of namespaces with their groups and sizes. Scripts parse the released columns of namespaceTable,
// so a pipe gets this table only with --sort.
func sizedNamespaceTable(list []adminapi.Namespace) *cli.Table {
	t := &cli.Table{Header: []string{"NAME", "ID", "STATE", "DURABILITY", "CREATED", "GROUP", "SHARDS", "SIZE"}}
	for _, n := range list {
		var size cli.Cell
		if bytes, known := reportedSize(n); known {
			size = cli.CellOf(bytes)
		}
		t.Add(n.Name, n.ID, stateText(n), n.Durability, n.CreatedAt, groupsCell(n), max(len(n.Shards), 1), size)
	}
	return t
}

// groupsCell lists the groups of a namespace's shards. A terminal shows only their number if they are many.
func groupsCell(n adminapi.Namespace) cli.Cell {
	const listedMax = 4
	groups := n.Groups()
	cell := cli.CellOf(strings.ReplaceAll(strings.Trim(fmt.Sprint(groups), "[]"), " ", ","))
	if len(groups) > listedMax {
		cell.Terminal = fmt.Sprintf("%d groups", len(groups))
	}
	return cell
}
