package witness

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// revisionMargin is left between the highest known revision and the new lineage, for Raft entries that changed nothing.
const revisionMargin = 10_000

// retainDays is how long a namespace of a losing branch can be undeleted.
const retainDays = 30

// plan is the outcome of a recovery. Making it changes nothing.
type plan struct {
	*survey
	state      *raftfsm.State // The service's.
	acceptLoss bool
	winner     *holding
	losers     []*holding // The heads of the other branches.

	view      *atollpb.ViewFrame // The winner's records, as they will be installed.
	revision  uint64             // At which the new lineage begins.
	lastID    uint64             // The last id that a shard was given. Those between it and revision are unused.
	issuedMax uint64             // No branch has issued a higher id.
	revoke    []string

	// By group.
	foreignAbove map[uint32]uint64   // If present, the group's rows under higher ids may be a losing branch's.
	dataRevision map[uint32]uint64   // The last of the winner's revisions that the group's data has seen.
	keptData     map[uint32]*holding // The primaries of the groups that continue with the data of a losing branch.

	notes, losses, absent []string
}

func newPlan(state *raftfsm.State, found *survey, r *atollpb.RecoverRequest) (*plan, error) {
	p := &plan{
		survey: found, state: state, acceptLoss: r.AcceptLoss,
		foreignAbove: map[uint32]uint64{}, dataRevision: map[uint32]uint64{}, keptData: map[uint32]*holding{},
	}
	if err := p.chooseWinner(r.From); err != nil {
		return nil, err
	}
	if err := p.checkAbsentNodes(); err != nil {
		return nil, err
	}
	p.view = proto.CloneOf(p.winner.view)
	p.chooseRevision()
	for _, loser := range p.losers {
		p.mergeTokens(loser)
		p.mergeCluster(loser)
		p.mergeNodes(loser)
	}
	p.reportService()
	p.settleRegions()
	for _, g := range p.view.Groups {
		if err := p.settleGroup(g); err != nil {
			return nil, err
		}
		p.markStandbys(g)
	}
	if err := p.settleShards(); err != nil {
		return nil, err
	}
	for _, loser := range p.losers {
		p.mergeNamespaces(loser)
	}
	return p, nil
}

func (p *plan) notef(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func (p *plan) lossf(format string, args ...any) {
	p.losses = append(p.losses, fmt.Sprintf(format, args...))
}

// forkWith returns the last revision that a node has in common with the winner, or 0 if that is unknown.
func (p *plan) forkWith(node *holding) uint64 {
	fork, _ := lineage.ForkRevision(p.winner.claim, node.claim)
	return fork
}

func (p *plan) checkAbsentNodes() error {
	for _, key := range p.keys() {
		if p.nodes[key] == nil {
			p.absent = append(p.absent, key.String())
		}
	}
	for _, witness := range lineage.Witnesses(p.state.Cluster()) {
		if p.headOf(witness) != nil {
			continue
		}
		if !p.acceptLoss {
			return fmt.Errorf("%v had metadata of revision %d, which no node that answers has: start it, or give --accept-loss", keyOf(witness), witness.Revision)
		}
		p.lossf("the metadata of revision %d, which %v had, is not recovered", witness.Revision, keyOf(witness))
	}
	return nil
}

func (p *plan) chooseRevision() {
	highest := p.state.AppliedIndex()
	for _, witness := range lineage.Witnesses(p.state.Cluster()) {
		highest = max(highest, witness.Revision)
	}
	for _, node := range p.nodes {
		if node != nil {
			highest = max(highest, node.claim.GetRevision())
		}
	}
	p.issuedMax = highest + revisionMargin
	p.lastID = p.issuedMax
	p.revision = p.lastID + 1
	for _, n := range p.view.Namespaces { // Each shard may need a new id.
		p.revision += uint64(1 + len(n.Shards))
	}
}

// diff compares the winner's records, as they will be installed, with a losing branch.
func (p *plan) diff(loser *holding) branchdiff.Branches {
	return branchdiff.Branches{Winner: p.view, Loser: loser.view, Fork: p.forkWith(loser)}
}

// mergeTokens revokes the tokens that a losing branch has revoked, and reports those that it has created or changed.
func (p *plan) mergeTokens(loser *holding) {
	diff := p.diff(loser)
	remembered := func(hash []byte) bool { return p.isServiceBranch(loser) && p.state.IsRevokedSince(hash, diff.Fork) }
	for _, token := range diff.RevokedTokens(remembered) {
		p.revoke = append(p.revoke, token.Id)
		p.notef("token %s stays revoked", token.Id)
	}
	p.revokeTokensOfDeleted(diff)
	namespaces := branchdiff.ByID(loser.view.Namespaces, (*atollpb.Namespace).GetId)
	for _, token := range diff.ChangedTokens() {
		namespace := namespaces[token.Loser.NamespaceId].GetName()
		if token.Winner == nil {
			p.lossf("token %s of namespace %s is dropped", token.Loser.Id, namespace)
			continue
		}
		if branchdiff.ExpiresEarlier(token) {
			token.Winner.ExpiresMs = token.Loser.ExpiresMs
		}
		p.lossf("changes to token %s of namespace %s are undone, except for an earlier expiry", token.Loser.Id, namespace)
	}
}

// revokeTokensOfDeleted revokes the remaining tokens of the namespaces that a losing branch has deleted. The deletion was meant
// to end all access.
func (p *plan) revokeTokensOfDeleted(diff branchdiff.Branches) {
	deleted := branchdiff.ByID(diff.DeletedNamespaces(), (*atollpb.Namespace).GetId)
	revoked := map[string]bool{}
	for _, id := range p.revoke {
		revoked[id] = true
	}
	for _, token := range p.view.Tokens {
		namespace := deleted[token.NamespaceId]
		if namespace == nil || revoked[token.Id] {
			continue
		}
		p.revoke = append(p.revoke, token.Id)
		p.lossf("token %s of namespace %s is revoked, because another branch has deleted the namespace", token.Id, namespace.Name)
	}
}

// mergeCluster keeps a losing branch's revocations of people, and reports its other settings.
func (p *plan) mergeCluster(loser *holding) {
	diff := p.diff(loser)
	ours := p.view.Cluster
	ours.LastGroupId = max(ours.LastGroupId, loser.view.Cluster.LastGroupId)
	for _, revocation := range diff.RevokedPeople() {
		ours.PersonRevocations = append(ours.PersonRevocations, revocation)
		p.lossf("the access of %v was revoked without the recovered tokens: revoke it again", revocation.Names)
	}
	if len(diff.DifferentSettings()) > 0 {
		p.notef("the cluster's settings, sign-in rules or backup schedule differ from those that %v had: review them", loser.nodeKey)
	}
}

// mergeNamespaces reports what a losing branch has done to namespaces. The shards must be settled.
func (p *plan) mergeNamespaces(loser *holding) {
	taken := p.takenIDs()
	fork := p.forkWith(loser)
	for _, n := range loser.view.Namespaces {
		switch {
		case n.Id > fork:
			fate := "dropped"
			if p.retainDeleted(loser, n, taken) {
				fate = fmt.Sprintf("deleted: atoll ns undelete brings it back for %d days", retainDays)
			}
			p.lossf("namespace %s (id %d), which %v had, is %s", n.Name, n.Id, loser.nodeKey, fate)
		case n.ModifiedRevision > fork:
			p.lossf("changes to namespace %s (id %d) are undone", n.Name, n.Id)
		}
	}
	diff := p.diff(loser)
	revoked := branchdiff.ByID(diff.DeletedNamespaces(), (*atollpb.Namespace).GetId)
	for _, n := range diff.PurgedNamespaces() {
		tokens := "without tokens"
		if revoked[n.Id] == nil {
			tokens = "with any tokens that the continued branch has added: review them"
		}
		p.lossf("namespace %s (id %d) was purged, and is back %s", n.Name, n.Id, tokens)
	}
}

// reportService reports what a view can't bring back, because it belongs to the running service.
func (p *plan) reportService() {
	service := p.state.Cluster()
	voters := branchdiff.ByID(service.MetadataNodes, (*atollpb.MetadataNode).GetId)
	for _, node := range p.view.Cluster.MetadataNodes {
		if voters[node.Id] == nil {
			p.lossf("metadata node %s is no member of this service: add it again with an empty directory", node.Id)
		}
	}
	if !slices.EqualFunc(service.Authorities, p.view.Cluster.Authorities, bytes.Equal) {
		p.lossf("the replacement of the certificate authority is not recovered: see atoll tls")
	}
}
