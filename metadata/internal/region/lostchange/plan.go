package lostchange

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// plan is what the service must do about an abandoned branch. Making it changes nothing.
type plan struct {
	all branchdiff.Branches
	// recent leaves out the changes that an earlier report had, so that an operator's later decisions stand. Removals have no revision,
	// and must be taken from all.
	recent branchdiff.Branches

	tokens  []raftfsm.TokenEnd
	people  []*atollpb.PersonRevocation
	changes []string // Those that need an operator most come first, because the stored list is bounded.
	// lostTokens describes the tokens that only the abandoned branch has. They are listed last, because there can be very many, and
	// their loss gives nobody access.
	lostTokens []string
}

// newPlan compares the branches. The loser's changes up to the revision reported are already dealt with.
func newPlan(branches branchdiff.Branches, reported uint64) *plan {
	p := &plan{all: branches, recent: branches}
	p.recent.Fork = max(branches.Fork, reported)
	p.compareRules()
	p.compareCluster()
	p.compareNodes()
	p.compareGroups()
	p.compareNamespaces()
	p.compareTokens()
	p.describeLockouts()
	p.people = p.recent.RevokedPeople()
	return p
}

func (p *plan) describe(format string, args ...any) {
	p.changes = append(p.changes, inRegion(p.all.Loser, fmt.Sprintf(format, args...)))
}

func inRegion(abandoned *atollpb.ViewFrame, change string) string {
	return fmt.Sprintf("in region %s, %s", region.Active(abandoned.Cluster), change)
}

// describeFields describes a changed record, unless no field differs.
func (p *plan) describeFields(record string, fields []string) {
	if len(fields) > 0 {
		p.describe("%s had other values for: %s", record, strings.Join(fields, ", "))
	}
}

func (p *plan) compareRules() {
	for _, rule := range p.all.RemovedRules() {
		p.describe("sign-in rule %s was removed; it is in effect again", rule.Name)
	}
	for _, rule := range p.recent.ChangedRules() {
		if rule.Winner == nil {
			p.describe("sign-in rule %s was set; it doesn't exist now", rule.Loser.Name)
			continue
		}
		p.describeFields("sign-in rule "+rule.Loser.Name, branchdiff.DescribeFields(rule.Winner, rule.Loser, "modified_revision"))
	}
}

func (p *plan) compareCluster() {
	winner := p.all.Winner.Cluster
	loser := p.all.Loser.Cluster
	if loser.ModifiedRevision <= p.recent.Fork {
		return
	}
	settings := slices.DeleteFunc(p.all.DifferentSettings(), func(name string) bool { return name == "sign_in_rules" })
	p.describeFields("the cluster", settings)
	if !slices.EqualFunc(winner.Authorities, loser.Authorities, bytes.Equal) {
		p.describe("the cluster had other certificate authorities")
	}
	listed := branchdiff.ByID(loser.MetadataNodes, (*atollpb.MetadataNode).GetId)
	for _, node := range winner.MetadataNodes {
		if listed[node.Id] == nil && !region.IsStandby(loser, node.Region) {
			p.describe("metadata node %s was no member; it is listed now", node.Id)
		}
	}
}

func (p *plan) compareNodes() {
	for _, node := range p.all.RemovedNodes() {
		p.describe("data node %s was removed; it is listed again", node.Id)
	}
}

func (p *plan) compareGroups() {
	for _, g := range p.all.RemovedGroups() {
		p.describe("group %d was removed; it is listed again", g.Id)
	}
	for _, g := range p.recent.ChangedGroups() {
		switch {
		case g.Loser.CreatedRevision > p.recent.Fork:
			p.describe("group %d was created; its nodes can't rejoin, and only their directories have its writes", g.Loser.Id)
		case g.Loser.CreatedRevision <= p.all.Fork && g.Winner != nil:
			p.describeFields(fmt.Sprintf("group %d", g.Loser.Id), differentGroupSettings(g.Winner, g.Loser))
		}
	}
}

// differentGroupSettings ignores what failovers change.
func differentGroupSettings(a, b *atollpb.Group) []string {
	placing := func(g *atollpb.Group) *atollpb.Group { return &atollpb.Group{Labels: g.Labels, Draining: g.Draining} }
	failover := func(g *atollpb.Group) *atollpb.GroupRecord {
		settings := &atollpb.GroupRecord{FailoverAfterMs: g.Record.GetFailoverAfterMs()}
		if g.Record.GetMinInsyncSet() {
			settings.MinInsync = g.Record.MinInsync
		}
		return settings
	}
	return append(branchdiff.DifferentFields(placing(a), placing(b)), branchdiff.DifferentFields(failover(a), failover(b))...)
}

func isActive(n *atollpb.Namespace) bool {
	return n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE
}

func (p *plan) compareNamespaces() {
	const deleted = "namespace %s was deleted; it is back, without the tokens that it had then"
	for _, n := range p.all.PurgedNamespaces() {
		if isActive(n) {
			p.describe(deleted, n.Name)
		}
	}
	for _, n := range p.recent.ChangedNamespaces() {
		switch {
		case n.Loser.Id > p.all.Fork:
			if isActive(n.Loser) {
				p.describe("namespace %s was created; atoll lost list shows its keys under id:%d", n.Loser.Name, n.Loser.Id)
			}
		case isActive(n.Winner) && isActive(n.Loser):
			p.describeFields("namespace "+n.Winner.Name, differentNamespaceSettings(n.Winner, n.Loser))
		case isActive(n.Winner):
			p.describe(deleted, n.Winner.Name)
		case isActive(n.Loser):
			p.describe("namespace %s was undeleted or changed; it is deleted now", n.Loser.Name)
		}
	}
}

// differentNamespaceSettings ignores the progress of moves and splits, but not their results.
func differentNamespaceSettings(a, b *atollpb.Namespace) []string {
	fields := branchdiff.DescribeFields(a, b, "modified_revision", "modified_ms", "placement", "shards", "reshard")
	selector := func(n *atollpb.Namespace) *atollpb.Placement {
		return &atollpb.Placement{Selector: n.Placement.GetSelector()}
	}
	fields = append(fields, branchdiff.DifferentFields(selector(a), selector(b))...)
	samePlace := func(x, y placement.Shard) bool { return x.ID == y.ID && x.Owner() == y.Owner() }
	if !slices.EqualFunc(placement.ActiveShards(a), placement.ActiveShards(b), samePlace) {
		fields = append(fields, "placement")
	}
	return fields
}

func (p *plan) compareTokens() {
	namespaces := branchdiff.ByID(slices.Concat(p.all.Loser.Namespaces, p.all.Winner.Namespaces), (*atollpb.Namespace).GetId)
	name := func(token *atollpb.Token) string {
		return fmt.Sprintf("token %s of namespace %s", token.Id, namespaces[token.NamespaceId].GetName())
	}
	for _, token := range p.recent.ChangedTokens() {
		if token.Winner == nil {
			change := name(token.Loser) + " was created or changed; it doesn't exist now"
			p.lostTokens = append(p.lostTokens, inRegion(p.all.Loser, change))
			continue
		}
		ignored := []string{"modified_revision", "first_revision", "replaced_by"}
		if branchdiff.ExpiresEarlier(token) {
			p.tokens = append(p.tokens, raftfsm.TokenEnd{ID: token.Loser.Id, ExpiresMs: token.Loser.ExpiresMs})
			p.describe("%s expired earlier; it has that expiry again", name(token.Loser))
			ignored = append(ignored, "expires_ms")
		}
		p.describeFields(name(token.Loser), branchdiff.DescribeFields(token.Winner, token.Loser, ignored...))
	}
	for _, token := range p.all.RevokedTokens(nil) {
		p.tokens = append(p.tokens, raftfsm.TokenEnd{ID: token.Id})
		p.describe("%s was revoked; it is revoked again, but has worked since the promotion", name(token))
	}
}
