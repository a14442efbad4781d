package console

import (
	"net/http"
	"strings"

	"github.com/atolldb/atoll/internal/admin/nodedrain"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// planNodeDrain fails for a primary that no replica can replace.
func planNodeDrain(r *request, id string) (plan nodedrain.Plan, steps []string, err error) {
	if _, err := r.api.Node(r.Context(), id); err != nil { // The form is only for data nodes.
		return plan, nil, err
	}
	plan, err = nodedrain.Assess(r.Context(), r.api, id)
	if err != nil {
		return plan, nil, err
	}
	steps, err = plan.Steps(r.Context(), r.api)
	return plan, steps, err
}

func drainNode(r *request) *form {
	id := r.PathValue("id")
	f := &form{
		Title: "Drain node " + adminapi.Escape(id), Button: "Drain node", Danger: true, Cancel: r.console.url("data-nodes", id),
		Effects: []string{"This prepares the node to be stopped. It stops being the primary or the metadata leader, and writes no longer wait for it if enough members remain. The drain ends when the node restarts."},
	}
	f.dryRun = func() (dryRunResult, error) {
		plan, steps, err := planNodeDrain(r, id)
		return dryRunResult{Lines: steps, Warnings: plan.Warnings}, err
	}
	f.submit = func() error {
		plan, _, err := planNodeDrain(r, id)
		if err != nil {
			return err
		}
		if plan.Leader { // This comes first, because an election would interrupt the switchover.
			if err := transferLeadershipFrom(r, id); err != nil {
				return err
			}
		}
		updated, err := r.api.UpdateNode(r.Context(), id, adminapi.UpdateNode{Draining: new(true)}, f.requestOptions()...)
		if err != nil {
			return err
		}
		sentences := []string{"The node is draining."}
		if plan.Primary {
			sentences = append(sentences, "Don't stop it until this page shows it as a replica.")
		}
		sentences = append(sentences, plan.Warnings...)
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
