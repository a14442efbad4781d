package console

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// nodeDrain is what the drain of a data node involves.
type nodeDrain struct {
	primary   bool   // The metadata service begins a switchover when it sees that a primary is draining.
	successor string // The best replica, if the node is a primary that isn't draining yet.
	leader    bool   // The node is also the metadata leader, and has a peer.
	warnings  []string
}

// planNodeDrain fails for a primary that no replica can replace.
func planNodeDrain(r *request, id string) (plan nodeDrain, err error) {
	node, err := r.api.Node(r.Context(), id)
	if err != nil {
		return plan, err
	}
	group, err := r.api.Group(r.Context(), node.Group)
	if err != nil {
		return plan, err
	}
	cluster, err := r.api.Cluster(r.Context())
	if err != nil {
		return plan, err
	}
	plan = nodeDrain{
		primary:  group.Primary == id,
		leader:   cluster.LeaderID == id && len(cluster.Voters) > 1,
		warnings: stopWarnings(id, group, cluster.Voters),
	}
	if !plan.primary || node.Draining {
		return plan, nil
	}
	promotion, err := r.api.Promote(r.Context(), group.ID, adminapi.Promote{}, adminapi.DryRun())
	plan.successor = promotion.Target
	return plan, err
}

// stopWarnings says what won't work while a node is stopped.
func stopWarnings(id string, group adminapi.GroupStatus, voters []adminapi.Voter) (warnings []string) {
	members := slices.DeleteFunc(slices.Clone(group.Members), func(m adminapi.GroupMember) bool {
		return m.ID == id || !m.InSync || m.State == "silent"
	})
	if len(members) < int(group.MinInSync) {
		warnings = append(warnings, fmt.Sprintf("While the node is down, replicated and durable writes are refused, because fewer than %d members are in sync.", group.MinInSync))
	}
	live := slices.DeleteFunc(slices.Clone(voters), func(v adminapi.Voter) bool { return v.ID == id || v.Live != nil && !*v.Live })
	if len(live) <= len(voters)/2 {
		warnings = append(warnings, "While the node is down, the metadata service has no majority, which stops changes and failovers.")
	}
	return warnings
}

func (d nodeDrain) describe() dryRunResult {
	result := dryRunResult{Lines: []string{"The node would be marked as draining."}, Warnings: d.warnings}
	if d.successor != "" {
		result.Lines = append(result.Lines, fmt.Sprintf("The best replica, at present %s, would become the primary.", d.successor))
	}
	if d.leader {
		result.Lines = append(result.Lines, "Another node would become the metadata leader.")
	}
	return result
}

func drainNode(r *request) *form {
	id := r.PathValue("id")
	f := &form{
		Title: "Drain node " + adminapi.Escape(id), Button: "Drain node", Danger: true, Cancel: r.console.url("data-nodes", id),
		Effects: []string{"This prepares the node to be stopped. It stops being the primary or the metadata leader, and writes no longer wait for it if enough members remain. The drain ends when the node restarts."},
	}
	f.dryRun = func() (dryRunResult, error) {
		plan, err := planNodeDrain(r, id)
		return plan.describe(), err
	}
	f.submit = func() error {
		plan, err := planNodeDrain(r, id)
		if err != nil {
			return err
		}
		if plan.leader { // This comes first, because an election would interrupt the switchover.
			if err := transferLeadershipFrom(r, id); err != nil {
				return err
			}
		}
		updated, err := r.api.UpdateNode(r.Context(), id, adminapi.UpdateNode{Draining: new(true)}, f.requestOptions()...)
		if err != nil {
			return err
		}
		sentences := []string{"The node is draining."}
		if plan.primary {
			sentences = append(sentences, "Don't stop it until this page shows it as a replica.")
		}
		sentences = append(sentences, plan.warnings...)
		return r.redirectWith(f.Cancel, updated.Change, notice{Text: strings.Join(sentences, " "), Warning: len(sentences) > 1})
	}
	return f
}

func transferLeadershipFrom(r *request, id string) error {
	if _, err := r.api.TransferLeadership(r.Context(), adminapi.Transfer{}); err != nil {
		return err
	}
	cluster, err := r.api.Cluster(r.Context())
	if err == nil && cluster.LeaderID == id {
		return problem(http.StatusConflict, "The node is still the metadata leader, and was not drained. Try again.")
	}
	return err
}

func undoNodeDrain(r *request) *form {
	id := r.PathValue("id")
	f := &form{
		Title: "Stop draining node " + adminapi.Escape(id), Button: "Stop draining", Cancel: r.console.url("data-nodes", id),
		Effects: []string{"The node joins the in-sync set again once it has caught up. The primary doesn't change."},
	}
	f.load = func() error {
		_, err := r.api.Node(r.Context(), id)
		return err
	}
	f.submit = func() error {
		updated, err := r.api.UpdateNode(r.Context(), id, adminapi.UpdateNode{Draining: new(false)}, f.requestOptions()...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, updated.Change, "The node is no longer draining.")
	}
	return f
}
