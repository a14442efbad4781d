package console

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// regionRow is a region on the overview.
type regionRow struct {
	adminapi.Region
	GroupStates           string // Such as "1 disconnected, 2 following".
	Primaries, GroupCount uint64
}

// RegionRows returns the regions, with their groups counted by state.
func (p overviewPage) RegionRows() (rows []regionRow) {
	for _, region := range p.Regions.Value.Regions {
		counts := map[string]uint64{}
		for _, g := range region.Groups {
			counts[g.State]++
		}
		var states []string
		for _, state := range slices.Sorted(maps.Keys(counts)) {
			states = append(states, fmt.Sprintf("%d %s", counts[state], state))
		}
		rows = append(rows, regionRow{
			Region: region, GroupStates: strings.Join(states, ", "), Primaries: counts[adminapi.RegionGroupPrimary], GroupCount: uint64(len(region.Groups)),
		})
	}
	return rows
}
