package admin

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/internal/tenancy/nameindex"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// pageShardsMax ends a page of namespaces early, so that it stays within the size of a reply that clients accept.
const pageShardsMax = 8 * placement.ShardsMax

type listNamespacesInput struct {
	PageParams
	Label  []string `query:"label,explode" maxItems:"64" doc:"return only namespaces with this key=value label; if repeated, all labels must match" example:"[\"env=prod\"]"`
	State  string   `query:"state" enum:"active,suspended,in-grace,importing" doc:"return only namespaces in this state, or those locked by an import; by default, all that are not deleted"`
	Usage  bool     `query:"usage" doc:"if true, include each namespace's usage as reported by the live nodes"`
	Search string   `query:"search" maxLength:"255" doc:"return only namespaces whose name contains this text, ignoring case"`
	Sort   string   `query:"sort" enum:"name,pressure,execution,disk_read,logged,latency,p99,bytes,group" doc:"name is the default. group orders by the lowest group that has a shard of the namespace, and then by name. pressure puts first the namespaces with commands refused or delayed in the last 5 minutes, then those nearest to a hard limit or to an execution time of 1000 ms per second, the busiest and the largest. The other orders put first the namespaces with the most bytes, execution time, bytes read from the disk, bytes logged, or the highest mean or p99 latency. Every order but name and group returns a single page, and can't be combined with after or state"`
}

func (a *api) listNamespaces(ctx context.Context, in *listNamespacesInput) (*reply[adminapi.NamespaceList], error) {
	labels, err := labelFilter(in.Label)
	if err != nil {
		return nil, err
	}
	query := nameindex.NewQuery(in.Search, labels)
	state, name := callerOf(ctx).state, func(n adminapi.Namespace) string { return n.Name }
	var rows iter.Seq[*atollpb.Namespace]
	switch {
	case in.Sort == adminapi.SortGroup:
		found := a.Names.Search(query, "")
		state = found.State
		name = groupCursor
		rows, err = orderByGroup(found.Namespaces, in)
		if err != nil {
			return nil, err
		}
	case in.Sort != "" && in.Sort != "name":
		if state, rows, err = a.rankedNamespaces(ctx, in, labels); err != nil {
			return nil, err
		}
		name = func(adminapi.Namespace) string { return "" } // There is no next page.
	case in.State == adminapi.StateInGrace:
		after, err := in.afterID()
		if err != nil {
			return nil, err
		}
		rows, name = state.NamespacesInGracePeriod(after), func(n adminapi.Namespace) string { return strconv.FormatUint(n.ID, 10) }
	default:
		found := a.Names.Search(query, in.After) // Its state is at least as new as the caller's.
		state, rows = found.State, found.Namespaces
	}
	reports, err := a.Control.Reports(ctx)
	// Only the filter by import state needs the nodes' reports. Other listings work without them.
	if err != nil && in.State == adminapi.StateImporting {
		return nil, a.toProblem(err)
	}
	out := adminapi.NamespaceList{Revision: state.Revision(), Total: state.NamespaceCount()}
	out.Namespaces, out.Next = paginate(rows, in.Limit, func(n *atollpb.Namespace) (adminapi.Namespace, bool) {
		locked := importing(state, reports, n)
		inState := in.State == "" || in.State == stateWord(n) || in.State == adminapi.StateImporting && locked
		if !inState || !query.Matches(n) {
			return adminapi.Namespace{}, false
		}
		one := namespaceJSON(n)
		one.Importing = locked
		return one, true
	}, name)
	shards := 0
	for i, n := range out.Namespaces {
		if shards += len(n.Shards); shards > pageShardsMax && name(n) != "" {
			out.Namespaces, out.Next = out.Namespaces[:i], name(out.Namespaces[i-1])
			break
		}
	}
	if in.Usage {
		if err := a.addUsage(ctx, state, out.Namespaces); err != nil {
			return nil, err
		}
	}
	return &reply[adminapi.NamespaceList]{out}, nil
}

// rankedNamespaces iterates over the matching namespaces: first those with the most pressure or load, and then the others by name.
func (a *api) rankedNamespaces(ctx context.Context, in *listNamespacesInput, labels []raftfsm.SetLabel) (_ *raftfsm.State, _ iter.Seq[*atollpb.Namespace], err error) {
	if in.After != "" || in.State != "" {
		return nil, nil, invalidAt("query.sort", "sort=%s can't be combined with the parameters after or state, because it returns a single page of all namespaces that are not deleted", in.Sort)
	}
	var top []uint64
	switch byPressure := in.Sort == adminapi.SortPressure; {
	case byPressure && a.ByPressure != nil:
		top, err = a.ByPressure(ctx, in.Search, labels, in.Limit)
	case !byPressure && a.ByLoad != nil:
		top, err = a.ByLoad(ctx, in.Sort, in.Search, labels, in.Limit)
	}
	if err != nil {
		return nil, nil, a.toProblem(err)
	}
	found := a.Names.Search(nameindex.NewQuery(in.Search, labels), "")
	return found.State, func(yield func(*atollpb.Namespace) bool) {
		listed := map[uint64]bool{}
		for _, id := range top {
			listed[id] = true
			// The leader's state may differ from this node's.
			if n := found.State.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE && !yield(n) {
				return
			}
		}
		for n := range found.Namespaces {
			if !listed[n.Id] && !yield(n) {
				return
			}
		}
	}, nil
}

// groupCursor returns a namespace's position in the order by group.
func groupCursor(n adminapi.Namespace) string { return fmt.Sprintf("%d/%s", n.Groups()[0], n.Name) }

// orderByGroup orders namespaces by their lowest group, and omits those up to the request's groupCursor.
func orderByGroup(byName iter.Seq[*atollpb.Namespace], in *listNamespacesInput) (iter.Seq[*atollpb.Namespace], error) {
	if in.State == adminapi.StateInGrace {
		return nil, invalidAt("query.sort", "sort=%s can't be combined with state=%s", in.Sort, in.State)
	}
	digits, afterName, _ := strings.Cut(in.After, "/")
	afterGroup, err := strconv.ParseUint(digits, 10, 32)
	if err != nil && in.After != "" {
		return nil, invalidAt("query.after", "with sort=group, the parameter after has the form GROUP/NAME: use the value of next from the previous page")
	}
	byGroup := map[uint64][]*atollpb.Namespace{}
	for n := range byName {
		group := uint64(slices.Min(raftfsm.OwnerGroupIDs(n)))
		if group > afterGroup || group == afterGroup && n.Name > afterName {
			byGroup[group] = append(byGroup[group], n)
		}
	}
	var ordered []*atollpb.Namespace
	for _, group := range slices.Sorted(maps.Keys(byGroup)) {
		ordered = append(ordered, byGroup[group]...)
	}
	return slices.Values(ordered), nil
}

// labelFilter parses the key=value label parameters of a list request.
func labelFilter(params []string) ([]raftfsm.SetLabel, error) {
	var labels []raftfsm.SetLabel
	for _, param := range params {
		key, value, ok := strings.Cut(param, "=")
		if !ok || raftfsm.ValidateLabelKey(key) != nil || len(value) > raftfsm.LabelValueBytesMax {
			return nil, invalidAt("query.label", "a label filter must have the form key=value, with a key of 1 to %d bytes and a value of at most %d bytes",
				raftfsm.LabelKeyBytesMax, raftfsm.LabelValueBytesMax)
		}
		labels = append(labels, raftfsm.SetLabel{Key: key, Value: value})
	}
	return labels, nil
}
