package pastusage

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

// MarksMax is the number of marks that an Archive keeps.
const MarksMax = 4000

// MarksIn returns the marks for a record of the audit log. That log is replicated, so it also has the last acts of a leader that has
// died. But other records may displace them within hours, so the Archive keeps the marks.
func MarksIn(record *audit.Record) (marks []*atollpb.UsageMark) {
	if record.Action == "promote-region" {
		return []*atollpb.UsageMark{{Kind: adminapi.MarkPromotion, AtMs: record.At.UnixMilli(), Revision: record.Revision, Region: promotedRegion(record)}}
	}
	switched := record.Action == "switch-move"
	for _, change := range record.Changes {
		var mark *atollpb.UsageMark
		switch {
		case change.Record == "group" && change.Field == "primary":
			if change.Before == "" || change.After == "" {
				continue
			}
			mark = &atollpb.UsageMark{Kind: adminapi.MarkFailover, Group: groupID(change.ID), FromNode: change.Before, ToNode: change.After}
			switchover := audit.FieldChange{Record: "group", ID: change.ID, Field: "promotion.target", Before: change.After}
			if slices.Contains(record.Changes, switchover) {
				mark.Kind = adminapi.MarkSwitchover
			}
		case switched && strings.HasSuffix(change.Field, "placement.owner"):
			mark = &atollpb.UsageMark{Kind: adminapi.MarkMove, NamespaceId: number(change.ID), Group: groupID(change.Before), ToGroup: groupID(change.After)}
		case switched && strings.HasSuffix(change.Field, "placement.retired_ms"):
			mark = &atollpb.UsageMark{Kind: adminapi.MarkSplit, NamespaceId: number(change.ID)}
		default:
			continue
		}
		mark.AtMs, mark.Revision = record.At.UnixMilli(), record.Revision
		marks = append(marks, mark)
	}
	return marks
}

// PromotionNote returns the first note of a promotion's audit record: the region continues a revision of a node's metadata. Audit logs
// store it, so promotedRegion must keep reading this wording.
func PromotionNote(region string, revision uint64, node string) string {
	return fmt.Sprintf("region %s continues revision %d of node %s", region, revision, node)
}

// promotedRegion decodes the region's name from the record's PromotionNote. Only that text is sure to have the name: the fields that
// have it may be unchanged, or be omitted after many notes.
func promotedRegion(record *audit.Record) (name string) {
	if len(record.Changes) > 0 {
		_, _ = fmt.Sscanf(record.Changes[0].After, "region %s", &name) // The mark is useful without a name too.
	}
	return name
}

func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64) // The audit log has an empty text for 0.
	return n
}

func groupID(text string) uint32 { return max(uint32(number(text)), placement.FirstGroup) }

// Concerns reports whether a mark is about a namespace, about the primary of a group that served it at the time, or about all groups.
func Concerns(mark *atollpb.UsageMark, n *atollpb.Namespace) bool {
	if mark.AtMs < n.CreatedMs {
		return false
	}
	if mark.Kind == adminapi.MarkPromotion {
		return true
	}
	if mark.NamespaceId != 0 {
		return mark.NamespaceId == n.Id
	}
	return slices.ContainsFunc(placement.ShardsAt(n, mark.AtMs), func(s placement.Shard) bool {
		group, _ := placement.OwnerAt(s.Placement, mark.AtMs)
		return group == mark.Group
	})
}

// ConcernsGroup reports whether a mark is about a group.
func ConcernsGroup(mark *atollpb.UsageMark, group uint32) bool {
	return mark.Kind == adminapi.MarkPromotion || mark.Group == group || mark.ToGroup == group
}

func compareMarks(a, b *atollpb.UsageMark) int {
	return cmp.Or(cmp.Compare(a.AtMs, b.AtMs), cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Group, b.Group))
}

// mergeMarks requires mu.
func (a *Archive) mergeMarks(added []*atollpb.UsageMark) {
	if len(added) == 0 {
		return
	}
	marks := slices.Concat(a.marks, added)
	slices.SortFunc(marks, compareMarks)
	marks = slices.CompactFunc(marks, func(a, b *atollpb.UsageMark) bool { return compareMarks(a, b) == 0 })
	a.marks = slices.Delete(marks, 0, max(len(marks)-MarksMax, 0))
	a.digest = digestOf(a.marks)
}

func digestOf(marks []*atollpb.UsageMark) uint64 {
	hash := fnv.New64a()
	for _, mark := range marks {
		fmt.Fprintln(hash, mark.AtMs, mark.Revision, mark.Group)
	}
	return hash.Sum64()
}

func (a *Archive) allMarks() (_ []*atollpb.UsageMark, digest uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.marks, a.digest
}

// Marks returns the marks of a period, oldest first. complete is false if some may have been dropped for MarksMax.
func (a *Archive) Marks(now time.Time, period Period) (marks []*atollpb.UsageMark, complete bool) {
	all, _ := a.allMarks()
	fromMs := now.Add(-period.Span).UnixMilli()
	for _, mark := range all {
		if mark.AtMs >= fromMs && mark.AtMs <= now.UnixMilli() {
			marks = append(marks, mark)
		}
	}
	return marks, len(all) < MarksMax || all[0].AtMs < fromMs
}
