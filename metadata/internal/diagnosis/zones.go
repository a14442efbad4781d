package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// zoneMember is a node of a group or of the metadata service.
type zoneMember struct {
	id, zone  string
	available bool // It answers and, in a group, is in sync.
}

// zoneNeed is a number of members without which a group or the metadata service stops.
type zoneNeed struct {
	members     []zoneMember
	count       int
	consequence string // completes "the loss of zone a would"
	remedy      string
}

// checkZones reports what the loss of a single zone would stop. A node without a zone is assumed to survive, and is reported itself,
// so that a cluster with some zones missing is never called healthy. A cluster without any zones is not checked.
func (f *finder) checkZones() {
	var voters []zoneMember
	for _, v := range f.votingNodes() {
		voters = append(voters, zoneMember{id: v.ID, zone: v.Zone, available: v.Reached && v.Health.GetStopped() == ""})
	}
	all := slices.Clone(voters)
	for n := range f.State.Nodes() {
		if !slices.Contains(f.standbys.nodes, n.Id) {
			all = append(all, zoneMember{id: n.Id, zone: n.Zone})
		}
	}
	if !slices.ContainsFunc(all, func(m zoneMember) bool { return m.zone != "" }) {
		return
	}
	if ids := listMembers(all, func(m zoneMember) bool { return m.zone == "" }); ids != "" {
		f.addProblem(trouble.ZoneRisk, subject.Cluster(), "the effect of losing a zone is unknown, because these nodes have no zone: "+ids, "restart them with --zone")
	}
	f.checkZoneNeeds(subject.Cluster(), zoneNeed{
		members: voters, count: len(voters)/2 + 1,
		consequence: "leave the metadata service without a majority, which stops changes and failovers",
		remedy:      "spread the metadata nodes over three zones, with fewer than half in each (atoll meta list)",
	})
	for g := range f.State.Groups() {
		f.checkGroupZones(g)
	}
}

func (f *finder) checkGroupZones(g *atollpb.Group) {
	record, ok := group.RecordOf(g)
	if !ok || raftfsm.Vacant(g) || f.State.IsGroupDrained(g.Id) {
		return
	}
	var members, leaders []zoneMember
	for _, n := range record.Nodes {
		if slices.Contains(f.standbys.nodes, n.Node) {
			continue
		}
		member := zoneMember{id: n.Node, zone: f.State.Node(n.Node).GetZone(), available: record.MayLead(n.Member) && !f.isDown(n.Node)}
		members = append(members, member)
		if !n.Follows || n.Node == g.Primary {
			leaders = append(leaders, member)
		}
	}
	about := subject.Group(g.Id)
	f.checkZoneNeeds(about, zoneNeed{
		members: leaders, count: 1,
		consequence: "stop the group, because no in-sync member elsewhere may become the primary",
		remedy:      "give the group a node in another zone that may lead (atoll node list)",
	}, zoneNeed{
		members: members, count: record.MinInSync,
		consequence: fmt.Sprintf("leave fewer than min-insync (%d) members, which stops replicated and durable writes", record.MinInSync),
		remedy:      fmt.Sprintf("add or move nodes until %d remain without any one zone (atoll node list)", record.MinInSync),
	})
}

// checkZoneNeeds reports the first of the needs that depends on a single zone.
func (f *finder) checkZoneNeeds(about subject.Ref, needs ...zoneNeed) {
	isMissing := func(m zoneMember) bool { return !m.available }
	for _, need := range needs {
		available := slices.DeleteFunc(slices.Clone(need.members), isMissing)
		if len(available) < need.count { // The outage has begun, and other problems describe it.
			return
		}
		zones := essentialZones(available, need.count)
		if len(zones) == 0 {
			continue
		}
		action := need.remedy
		if len(essentialZones(need.members, need.count)) == 0 {
			action = "bring back the nodes that are down or not in sync: " + listMembers(need.members, isMissing)
		}
		f.addProblem(trouble.ZoneRisk, about, "the loss of zone "+strings.Join(zones, " or ")+" would "+need.consequence, action)
		return
	}
}

// essentialZones returns the zones without which fewer than count of the members remain, sorted.
func essentialZones(members []zoneMember, count int) (zones []string) {
	sizes := map[string]int{}
	for _, m := range members {
		sizes[m.zone]++
	}
	for zone, size := range sizes {
		if zone != "" && len(members)-size < count {
			zones = append(zones, zone)
		}
	}
	slices.Sort(zones)
	return zones
}

// listMembers lists the ids of the members that match, for a message. It returns "" if there are none.
func listMembers(members []zoneMember, matches func(zoneMember) bool) string {
	var ids []string
	for _, m := range members {
		if matches(m) {
			ids = append(ids, m.id)
		}
	}
	slices.Sort(ids)
	return listSome(slices.Compact(ids)) // An atoll server is a member in both its roles.
}

// listSome joins at most listedMax items for a message, and counts the rest.
func listSome(items []string) string {
	if len(items) > listedMax {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:listedMax], ", "), len(items)-listedMax)
	}
	return strings.Join(items, ", ")
}
