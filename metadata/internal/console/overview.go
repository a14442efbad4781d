package console

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	groupsPerPage   = 12
	namespacesShown = 5  // On the overview.
	movesShown      = 20 // On the overview.
)

type overviewPage struct {
	Diagnosis  section[verdict]
	Cluster    section[adminapi.Cluster]
	Regions    section[adminapi.RegionList] // Empty in a cluster that uses no regions.
	Groups     section[groupsSummary]
	Moves      section[adminapi.MoveList]
	Namespaces section[adminapi.NamespaceList]
}

// groupsSummary holds the totals of all groups, and one page of them in detail.
type groupsSummary struct {
	Nodes, LiveNodes int
	Keys, Bytes      uint64    // On the primaries that are live.
	Partial          bool      // Some primary is not live, so the totals are incomplete.
	LastBackup       time.Time // The oldest of the groups' newest backups. It is zero if some group has reported none.
	Several          bool      // The cluster has more than one group.
	Page             []groupRow
	Next             string // The URL of the next page.
}

type groupRow struct {
	section[adminapi.GroupStatus]
	ID    uint32
	Nodes map[string]adminapi.Node
}

func overview(r *request) error {
	after, err := r.numberParam("after", 32)
	if err != nil {
		return err
	}
	var page overviewPage
	var all sync.WaitGroup
	all.Go(func() {
		page.Diagnosis = loadSection(r, func(ctx context.Context) (verdict, error) { return loadVerdict(ctx, r) })
	})
	all.Go(func() {
		page.Cluster = loadSection(r, r.api.Cluster)
		if page.Cluster.Value.ActiveRegion != "" {
			page.Regions = loadSection(r, r.api.Regions)
		}
	})
	all.Go(func() {
		page.Groups = loadSection(r, func(ctx context.Context) (groupsSummary, error) { return loadGroups(ctx, r, uint32(after)) })
	})
	all.Go(func() {
		page.Moves = loadSection(r, func(ctx context.Context) (adminapi.MoveList, error) { return r.api.MovePage(ctx, movesShown) })
	})
	all.Go(func() {
		page.Namespaces = loadSection(r, func(ctx context.Context) (adminapi.NamespaceList, error) {
			return r.api.NamespacePage(ctx, adminapi.NamespaceQuery{Sort: adminapi.SortPressure, Limit: namespacesShown})
		})
	})
	all.Wait()
	r.Title, r.Live = "Overview", true
	render(r, http.StatusOK, "overview", page)
	return nil
}

func loadGroups(ctx context.Context, r *request, after uint32) (groupsSummary, error) {
	var sum groupsSummary
	list, err := r.api.Nodes(ctx)
	if err != nil {
		return sum, err
	}
	nodes := map[string]adminapi.Node{}
	for _, n := range list.Nodes {
		nodes[n.ID] = n
		if sum.Nodes++; n.Live {
			sum.LiveNodes++
		}
		if n.Role == "primary" && n.Live && n.Report != nil {
			sum.Keys, sum.Bytes = sum.Keys+n.Report.Keys, sum.Bytes+n.Report.Bytes
		} else if n.Role == "primary" {
			sum.Partial = true
		}
	}
	sum.LastBackup = lastBackup(list.Nodes)
	groups, err := r.api.Groups(ctx)
	sum.Several = len(groups.Groups) > 1
	for _, g := range groups.Groups {
		if g.ID <= after {
			continue
		}
		if len(sum.Page) == groupsPerPage {
			sum.Next = r.currentURL("after", strconv.FormatUint(uint64(sum.Page[groupsPerPage-1].ID), 10))
			break
		}
		row := groupRow{ID: g.ID, Nodes: nodes}
		row.Value, row.Err = r.api.Group(ctx, g.ID)
		sum.Page = append(sum.Page, row)
	}
	return sum, err
}

// lastBackup returns the time since which every group has a backup. It uses the nodes' reports, because the list of backups
// would read the destination at every refresh.
func lastBackup(nodes []adminapi.Node) time.Time {
	newest := map[uint32]time.Time{} // By group.
	for _, n := range nodes {
		at := newest[n.Group]
		if n.Report != nil && n.Report.LastBackupAt != nil && n.Report.LastBackupAt.After(at) {
			at = *n.Report.LastBackupAt
		}
		newest[n.Group] = at
	}
	if len(newest) == 0 {
		return time.Time{}
	}
	return slices.MinFunc(slices.Collect(maps.Values(newest)), time.Time.Compare)
}

// Table returns the namespaces to watch. Its headings lead to the list of all namespaces.
func (p overviewPage) Table() namespaceTable {
	return namespaceTable{Namespaces: p.Namespaces.Value.Namespaces}
}

// NamespaceCount returns the number of namespaces, formatted.
func (p overviewPage) NamespaceCount() string { return groupDigits(uint64(p.Namespaces.Value.Total)) }
