package console

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/admin/shardcheck"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const shardsMax = 256

// splitNamespace is the form that raises the number of a namespace's shards.
func splitNamespace(r *request) *form {
	present := 1
	if r.Namespace != nil {
		present = max(len(r.Namespace.Shards), 1)
	}
	f := &form{
		Title: "Reshard the namespace", Button: "Reshard", Confirm: r.Name, Cancel: r.namespaceURL("settings"),
		Effects: []string{"The namespace is split into more shards. The data is copied while clients keep working. This can't be undone."},
		Fields: []*field{
			{Name: "shards", Label: "Number of shards", Value: strconv.Itoa(min(2*present, shardsMax)), Help: "In all, after the reshard."},
			copyRateField(),
			{Name: "groups", Label: "Groups for the new shards", Example: "all that can take them", Help: "Such as 2, 3."},
		},
	}
	reshard := func(options ...adminapi.Option) (adminapi.ReshardReply, error) {
		in, err := f.reshardRequest()
		if err != nil {
			return adminapi.ReshardReply{}, err
		}
		return r.api.ReshardNamespace(r.Context(), r.Name, in, options...)
	}
	f.dryRun = func() (dryRunResult, error) {
		planned, err := reshard(adminapi.DryRun())
		return describeReshard(planned), err
	}
	f.submit = func() error {
		begun, err := reshard(f.requestOptions()...)
		if err != nil {
			return err
		}
		return r.redirectWithNotice(f.Cancel, begun.Change, "The reshard into %d shards is requested.", begun.Reshard.To)
	}
	return f
}

func (f *form) reshardRequest() (adminapi.ReshardNamespace, error) {
	shards, err := strconv.ParseUint(f.value("shards"), 10, 32)
	if err != nil {
		return adminapi.ReshardNamespace{}, invalid("shards", fmt.Errorf("give a number from 2 to %d", shardsMax))
	}
	in := adminapi.ReshardNamespace{Shards: uint32(shards), Confirm: true}
	for word := range strings.FieldsSeq(strings.ReplaceAll(f.value("groups"), ",", " ")) {
		id, err := strconv.ParseUint(word, 10, 32)
		if err != nil {
			return in, invalid("groups", errors.New("give the groups' numbers, such as 2, 3"))
		}
		in.Groups = append(in.Groups, uint32(id))
	}
	in.BytesPerSecond, err = f.copyRate()
	return in, err
}

func describeReshard(planned adminapi.ReshardReply) dryRunResult {
	result := dryRunResult{Header: []string{"Shard", "Slots", "Group", "Estimated size"}}
	for _, s := range planned.Plan {
		row := dryRunRow{Name: "New shard", Cells: []string{fmt.Sprintf("%d–%d", s.FirstSlot, s.LastSlot), fmt.Sprint(s.Group), size(s.Bytes)}}
		if s.ID != 0 {
			row.Name = fmt.Sprintf("Shard %d, unchanged", s.ID)
		}
		result.Rows = append(result.Rows, row)
	}
	if planned.Refused != nil {
		for _, line := range shardcheck.Describe(planned.Refused) {
			result.Lines = append(result.Lines, capital(strings.TrimSpace(line))+".")
		}
	}
	return result
}
