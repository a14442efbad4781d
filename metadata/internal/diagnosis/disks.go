package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Growth is a problem if it would fill the disk within forecastFactor times the time that it has lasted, up to forecastMax.
// A short load on a large disk therefore causes no warning.
const (
	forecastFactor = 24
	forecastMax    = 24 * time.Hour
)

func (f *finder) checkDisk(about subject.Ref, r control.Report) {
	fullIn := millis(r.Disk.GetFullInMs())
	horizon := min(forecastFactor*millis(r.Disk.GetGrowingMs()), forecastMax)
	kind := trouble.DiskLow
	var summary string
	switch {
	case r.Health.DiskFull:
		kind = trouble.DiskFull
		summary = "its disk is full, so it refuses writes that add data"
		if r.Disk.GetAdmitsSmallGrowth() {
			summary += " to the namespaces that have grown most"
		}
	case r.Health.DiskLow:
		summary = "its disk is nearly full, so it keeps no scheduled saves"
		if fullIn > 0 {
			summary += "; at this rate it will be full in " + rounded(fullIn)
		}
	case fullIn > 0 && fullIn < horizon:
		summary = "at this rate its disk will be full in " + rounded(fullIn)
	default:
		return
	}
	action := "grow the volume of its --data-dir, or remove saves or data; the DISK table of atoll status shows what takes the space"
	if tenant := f.State.Shard(placement.ShardID(r.Disk.GetGrowingShard())).Tenant; tenant != nil {
		summary += fmt.Sprintf("; namespace %q has caused %d%% of the recent growth", tenant.Name, r.Disk.GrowingPercent)
		action += "; atoll ns update --limit bytes=SIZE limits a namespace"
	}
	if holders := f.describeHolders(r.Disk.GetHolders()); holders != "" {
		summary += "; most space is held by " + holders
	}
	if slices.ContainsFunc(r.Disk.GetHolders(), func(h *atollpb.DiskHolder) bool { return h.Kind == "saves" }) {
		action += "; the saves in data/saves also hold files that the table counts as data, and make the disk count as full earlier"
	}
	f.addProblem(kind, about, summary, action)
}

// describeHolders lists what keeps a node's disk space from being freed.
func (f *finder) describeHolders(holders []*atollpb.DiskHolder) string {
	var parts []string
	for _, h := range holders {
		name := describeHolderKind(h.Kind)
		if tenant := f.State.Namespace(h.NamespaceId); tenant != nil {
			name += fmt.Sprintf(" of namespace %q", tenant.Name)
		}
		parts = append(parts, fmt.Sprintf("%s (%s)", name, units.RoundSize(h.Bytes)))
	}
	return strings.Join(parts, ", ")
}

func describeHolderKind(kind string) string {
	switch kind {
	case "keys":
		return "the keys"
	case "undo_data":
		return "the flushed data"
	case "snapshot":
		return "an export"
	case "log":
		return "the log"
	case "garbage":
		return "deleted data that awaits compaction"
	}
	return kind
}
