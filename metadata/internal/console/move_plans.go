package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func balanceCluster(r *request) *form {
	f := &form{
		Title: "Balance the groups", Button: "Start moves",
		Effects: []string{"Namespaces leave the groups that have over 10% more than their share of the data or of the last hour's load. A namespace's shards are kept apart, and nothing moves twice in a day."},
	}
	f.planMoves(r, "Balance only the groups with these labels", r.api.Balance)
	return f
}

func evacuateGroup(r *request) *form {
	id := r.groupID()
	f := &form{
		Title: fmt.Sprint("Evacuate group ", id), Button: "Evacuate group", Danger: true,
		Effects: []string{"The group gets no new namespaces, and its namespaces move to the other groups. The default namespace stays in group 1."},
	}
	f.planMoves(r, "Move only to groups with these labels", func(ctx context.Context, in adminapi.PlanMoves, options ...adminapi.Option) (adminapi.MovePlan, error) {
		return r.api.DrainGroup(ctx, id, in, options...)
	})
	f.load = func() error {
		_, err := r.api.Group(r.Context(), id)
		return err
	}
	return f
}

func undoEvacuation(r *request) *form {
	id := r.groupID()
	f := &form{
		Title: fmt.Sprint("Stop evacuating group ", id), Button: "Stop evacuating", Cancel: r.console.url(),
		Effects: []string{"The group takes namespaces again. The moves that are queued go on."},
	}
	f.submit = func() error {
		updated, err := r.api.UpdateGroup(r.Context(), id, adminapi.UpdateGroup{Draining: new(false)}, f.requestOptions()...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, updated.Change, "Group %d takes namespaces again.", id)
	}
	return f
}

// groupID returns the group that the path names, or 0, which the API refuses.
func (r *request) groupID() uint32 {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 32)
	if err != nil {
		return 0
	}
	return uint32(id)
}

func copyRateField() *field {
	return &field{Name: "bytes_per_second", Label: "Copy rate per second", Example: "the node's default", Help: "Such as 8MiB. A lower rate disturbs other namespaces less."}
}

// copyRate returns the value of copyRateField, or 0 for the default.
func (f *form) copyRate() (bytesPerSecond uint64, err error) {
	rate, err := units.ParseSize(cmp.Or(f.value("bytes_per_second"), "0"))
	if err != nil {
		return 0, invalid("bytes_per_second", err)
	}
	return uint64(rate), nil
}

// planMoves completes the form of an evacuation or a balance.
func (f *form) planMoves(r *request, selectorLabel string, send func(context.Context, adminapi.PlanMoves, ...adminapi.Option) (adminapi.MovePlan, error)) {
	f.Cancel = r.console.url()
	f.Effects = append(f.Effects, "The data is copied while clients keep working. The plan is made again when you submit the form, so it may differ from the dry run.")
	f.Fields = []*field{
		{Name: "moves_max", Label: "Most moves", Example: "1024"},
		copyRateField(),
		{Name: "group_selector", Label: selectorLabel, Kind: "lines", Example: "disk=nvme", Help: "One key=value on each line. Leave it empty for all groups."},
	}
	requestPlan := func(options ...adminapi.Option) (adminapi.MovePlan, error) {
		in, err := f.planRequest()
		if err != nil {
			return adminapi.MovePlan{}, err
		}
		return send(r.Context(), in, options...)
	}
	f.dryRun = func() (dryRunResult, error) {
		plan, err := requestPlan(adminapi.DryRun())
		return describeMovePlan(plan), err
	}
	f.submit = func() error {
		plan, err := requestPlan(f.requestOptions()...)
		if err != nil {
			return err
		}
		result := notice{Text: "Queued " + plural(uint64(len(plan.Moves)), "move") + "."}
		if left := len(plan.Skipped) + len(plan.Deleted); left > 0 {
			result.Text += fmt.Sprintf(" Namespaces or shards that stay in the group: %d. A dry run of the evacuation lists them.", left)
			result.Warning = true
		}
		return r.redirectWith(f.Cancel, plan.Change, result)
	}
}

func (f *form) planRequest() (adminapi.PlanMoves, error) {
	movesMax, err := strconv.ParseUint(cmp.Or(f.value("moves_max"), "1024"), 10, 32)
	if err != nil || movesMax == 0 {
		return adminapi.PlanMoves{}, invalid("moves_max", errors.New("give a number from 1 to 1024"))
	}
	rate, err := f.copyRate()
	if err != nil {
		return adminapi.PlanMoves{}, err
	}
	selector, err := f.parseLabels("group_selector")
	return adminapi.PlanMoves{MovesMax: uint32(movesMax), BytesPerSecond: rate, GroupSelector: selector}, err
}

func describeMovePlan(plan adminapi.MovePlan) dryRunResult {
	result := dryRunResult{Header: []string{"Namespace", "Group", "Size", "Commands/s"}, Lines: []string{"Nothing would move."}}
	var bytes uint64
	for _, m := range plan.Moves {
		bytes += m.Bytes
		load := count(m.CommandsPerSecond)
		if m.LoadUnknown {
			load = "unknown"
		}
		cells := []string{fmt.Sprintf("%d → %d", m.From, m.To), size(m.Bytes), load}
		result.Rows = append(result.Rows, dryRunRow{Name: shardName(m.Namespace, m.Shard), Detail: m.Reason, Cells: cells})
	}
	if len(plan.Moves) > 0 {
		result.Lines[0] = fmt.Sprintf("%s would copy %s.", plural(uint64(len(plan.Moves)), "move"), size(bytes))
	}
	for _, note := range plan.Notes {
		result.Lines = append(result.Lines, sentence(note))
	}
	for _, s := range plan.Skipped {
		result.Warnings = append(result.Warnings, fmt.Sprintf("%s would stay: %s.", shardName(s.Namespace, s.Shard), s.Reason))
	}
	for _, d := range plan.Deleted {
		result.Warnings = append(result.Warnings, fmt.Sprintf("The deleted namespace %s stays until it is purged, and blocks the removal of the group.", adminapi.Escape(d.Name)))
	}
	return result
}

// shardName returns the escaped name of a namespace, with a shard unless that is 0.
func shardName(namespace string, shard uint64) string {
	if shard == 0 {
		return adminapi.Escape(namespace)
	}
	return fmt.Sprintf("%s, shard %d", adminapi.Escape(namespace), shard)
}
