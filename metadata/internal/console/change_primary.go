package console

import (
	"fmt"

	"github.com/atolldb/atoll/rpc/adminapi"
)

func changePrimary(r *request) *form {
	id := r.groupID()
	f := &form{
		Title: fmt.Sprint("Change the primary of group ", id), Button: "Make primary", Danger: true, Cancel: r.console.url(),
		Effects: []string{"A replica becomes the group's primary. In a switchover, writes wait briefly until the replica has caught up."},
		Fields: []*field{
			{Name: "target", Label: "New primary", Options: []option{{"", "The best replica"}}},
			{
				Name: "accept_loss", Label: "Method", Options: []option{{"", "Switch over"}, {"true", "Force a failover, and accept lost writes"}},
				Help: "Force it only if the primary is down and a switchover is refused.",
			},
		},
	}
	f.load = func() error {
		group, err := r.api.Group(r.Context(), id)
		target := f.field("target")
		for _, m := range group.Members {
			// A form that is submitted again names the node that has become the primary.
			if m.ID == group.Primary && m.ID != r.PostFormValue("target") {
				continue
			}
			label := m.ID + ": " + m.State
			if m.Standby {
				label += ", standby"
			} else if !m.InSync {
				label += ", out of sync"
			}
			target.Options = append(target.Options, option{m.ID, label})
		}
		return err
	}
	requested := func() adminapi.Promote {
		return adminapi.Promote{Target: f.value("target"), AcceptLoss: f.value("accept_loss") != ""}
	}
	f.dryRun = func() (dryRunResult, error) {
		planned, err := r.api.Promote(r.Context(), id, requested(), adminapi.DryRun())
		result := dryRunResult{Lines: []string{fmt.Sprintf("%s would replace %s as the primary.", planned.Target, planned.Group.Primary)}}
		if planned.LostUnknown {
			result.Warnings = []string{lossWarning(planned)}
		}
		return result, err
	}
	f.submit = func() error {
		in := requested()
		if in.AcceptLoss {
			if err := f.requireConfirmation(r, fmt.Sprint("group ", id), "a forced failover may lose acknowledged writes"); err != nil {
				return err
			}
		}
		begun, err := r.api.Promote(r.Context(), id, in, f.requestOptions()...)
		if err != nil {
			return err
		}
		result := notice{Text: fmt.Sprintf("The primary of group %d is %s.", id, begun.Group.Primary), Warning: begun.LostUnknown}
		if running := begun.Group.Promotion; running != nil {
			result.Text = fmt.Sprintf("The switchover to %s has begun.", running.Target)
		}
		if begun.LostUnknown {
			result.Text += " " + lossWarning(begun)
		}
		return r.redirectWith(f.Cancel, begun.Change, result)
	}
	return f
}

func lossWarning(p adminapi.PromoteReply) string {
	if p.LostEntries == 0 {
		return "Writes may be lost: the node has every log entry that other nodes have reported, but they may have written more since their last reports."
	}
	return fmt.Sprintf("Writes may be lost: the node lacks at least %d of the log entries that other nodes have written.", p.LostEntries)
}
