package promotion

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// graceMin is how long deleted namespaces can be undeleted after a promotion, as after a restore.
	graceMin = 24 * time.Hour
	// linesMax bounds each list of the report, which is part of the cluster's record. The coordinator's log has all lines.
	linesMax = 50
)

// plan is the outcome of a promotion. Making it changes nothing.
type plan struct {
	found     *survey
	view      *atollpb.ViewFrame // The records, as they will be installed.
	lineageID string
	revision  uint64 // At which the new lineage begins.
	now       time.Time

	groups        []*atollpb.PromotedGroup
	copies        map[uint32][]*atollpb.CopyReport // Those of each group's new primary.
	notes, losses []string
}

// promotedState returns the state that a promotion would begin with, if the caller may ask for it.
func (s *survey) promotedState(r Request) (*raftfsm.State, error) {
	promoted := s.attempt.Pending
	if promoted == nil {
		p, err := newPlan(s, time.Now())
		if err != nil {
			return nil, err
		}
		promoted = p.state(r)
	}
	return promoted, r.Authorize(promoted)
}

func newPlan(found *survey, now time.Time) (*plan, error) {
	if err := found.checkAuthorities(); err != nil {
		return nil, err
	}
	p := &plan{
		found: found, view: proto.CloneOf(found.view), lineageID: strings.ToLower(rand.Text()), revision: found.firstRevision(), now: now,
		copies: map[uint32][]*atollpb.CopyReport{},
	}
	p.activateRegion()
	p.reportNodes()
	if found.dropsTail() {
		p.reportTail()
	} else {
		p.reportService()
	}
	p.reportWitnesses()
	for _, g := range p.view.Groups {
		p.settleGroup(g)
	}
	p.settleShards()
	p.view.Cluster.Regions.Promotion = &atollpb.RegionPromotion{
		Region: found.region, Revision: p.revision, AtMs: now.UnixMilli(), From: found.from, FromRevision: found.view.Revision,
		Groups: p.groups, Notes: shorten(p.notes), Losses: shorten(p.losses),
	}
	return p, nil
}

// firstRevision returns the revision at which the new lineage begins.
func (s *survey) firstRevision() uint64 {
	highest := max(s.attempt.Highest, s.view.Revision)
	regions := []string{s.region}
	for _, n := range s.nodes {
		highest = max(highest, n.answer.GetClaim().GetRevision(), n.answer.GetData().GetWritten().GetEpoch())
		regions = append(regions, n.region)
	}
	slices.Sort(regions)
	regions = slices.Compact(regions)
	return lineage.PromotionRevision(highest, slices.Index(regions, s.region), len(regions))
}

func (p *plan) notef(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func (p *plan) lossf(format string, args ...any) {
	p.losses = append(p.losses, fmt.Sprintf(format, args...))
}

func shorten(lines []string) []string {
	if len(lines) <= linesMax {
		return lines
	}
	return append(lines[:linesMax:linesMax], fmt.Sprintf("%d more, which the metadata node logs when it promotes the region", len(lines)-linesMax))
}

func (p *plan) activateRegion() {
	cluster := p.view.Cluster
	if cluster.Regions == nil {
		cluster.Regions = &atollpb.Regions{}
	}
	if switching := cluster.Regions.Switching; switching != nil {
		p.notef("the unfinished switch to region %s is ended", switching.Target)
	}
	if p.found.rolledBack {
		p.notef("region %s had started from older disks, so the nodes of all regions were compared", region.Voting(cluster))
	}
	cluster.Regions.Active = p.found.region
	cluster.Regions.Switching = nil
}

func (p *plan) reportNodes() {
	if slices.ContainsFunc(p.found.nodes, func(n *node) bool { return n.cannotCommit }) {
		p.notef("the other region answers, but can't commit a change: it stops when it hears of the promotion")
	}
	for _, id := range p.found.attempt.Absent {
		p.notef("metadata node %s doesn't answer, and follows when it is back", id)
	}
	for _, n := range p.found.nodes {
		takesPart := p.found.takesPart(n)
		switch {
		case n.metadata:
		case takesPart && n.answer == nil:
			p.lossf("%v doesn't answer, and may have newer writes or metadata: atoll status lists them when it is back", n)
		case !takesPart && n.answer.GetData().GetLeading():
			p.notef("%v of region %s is still a primary, and stops when it hears of the promotion", n, n.region)
		}
	}
}

// reportService reports what a view can't bring back, because it belongs to the metadata service.
func (p *plan) reportService() {
	service := p.found.attempt.State.Cluster()
	for _, n := range p.view.Cluster.MetadataNodes {
		if !slices.ContainsFunc(service.MetadataNodes, func(member *atollpb.MetadataNode) bool { return member.Id == n.Id }) {
			p.lossf("metadata node %s has joined too recently, and is no member: add it again with an empty directory", n.Id)
		}
	}
	if !slices.EqualFunc(service.Authorities, p.view.Cluster.Authorities, bytes.Equal) {
		p.lossf("the last step in replacing the certificate authority is undone: see atoll tls")
	}
}

func (p *plan) reportTail() {
	for _, name := range namespacesAfter(p.found.attempt.State, p.view.Revision) {
		p.lossf("namespace %s is dropped, because its creation is not known to have been committed: create it again", name)
	}
}

func (p *plan) reportWitnesses() {
	for _, witness := range lineage.Witnesses(p.view.Cluster) {
		if !lineage.Contains(p.found.claim(), witness) {
			p.lossf("the metadata of revision %d, which node %s had, is not recovered", witness.Revision, witness.Node)
		}
	}
}

// settleShards makes the placements agree with the logs that the groups continue with.
func (p *plan) settleShards() {
	at := placement.Moment{Revision: p.revision, TimeMs: p.now.UnixMilli()}
	for _, rollback := range placement.AfterPromotion(p.view, placement.Promotion{LineageID: p.lineageID, At: at, Copies: p.copies}) {
		// When a split is undone, the children that had arrived lose writes from before the time that is reported for their groups.
		if rollback.Kind == placement.SplitUndone || rollback.Kind == placement.NoCopy {
			p.lossf("%v", rollback)
		} else {
			p.notef("%v", rollback)
		}
	}
}

// lines describes the plan for the logs.
func (p *plan) lines() []string {
	first := pastusage.PromotionNote(p.found.region, p.view.Revision, p.found.from)
	return slices.Concat([]string{first}, p.losses, p.notes)
}

// state returns the first state of the new lineage. It must be called only once, because the state takes over the plan's records.
func (p *plan) state(r Request) *raftfsm.State {
	salvaged := p.found.attempt.State
	fork, _ := lineage.ForkRevision(p.found.claim(), salvaged.Claim())
	return salvaged.Recover(raftfsm.Recovery{
		View: p.view, ForkRevision: fork, Revision: p.revision, HistoryID: p.lineageID, Promotion: true, KeepsRegion: r.recovery,
		GraceUntilMs: p.now.Add(graceMin).UnixMilli(), TimeMs: p.now.UnixMilli(), Actor: r.Actor, Source: r.Source, Notes: p.lines(),
	})
}
