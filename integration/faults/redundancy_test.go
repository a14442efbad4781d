package faults

import (
	"context"
	"regexp"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// checkRedundancy watches the in-sync sets. A set that is too small loses nothing until a further fault, so clients rarely notice it.
func (r *episodeRun) checkRedundancy(ctx context.Context) {
	if r.has("*,*,files,wiped") || r.change.name == drill.name { // A member without its disk leaves the set in any case.
		return
	}
	for retry.Sleep(ctx, monitorEvery) {
		_ = r.bed.admin.Try(ctx, func(ctx context.Context, client *adminapi.Client) error { // The service may be down.
			list, err := client.Groups(ctx)
			for _, g := range list.Groups {
				if len(g.InSync) < int(g.MinInSync) && !r.recovering.Load() { // A recovery makes one node the primary by force.
					r.bed.findings.addf(redundancy, "group %d has only %v in sync", g.ID, g.InSync)
				}
			}
			return err
		})
	}
}

var addedMember = regexp.MustCompile(`changed the in-sync set.* node_id=(\S+) change=GROUP_CHANGE_KIND_ADD`)

// checkAddition requires that a member has every committed entry when the primary logs its addition to the in-sync set. Clients would
// notice a gap only after the loss of both other nodes. The primary can't remove the member until this call returns.
func (o *observer) checkAddition(primary *node, line string) {
	match := addedMember.FindStringSubmatch(line)
	if match == nil || !o.logsIntact.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stepPause)
	defer cancel()
	committed, err := primary.metric(ctx, "atoll_replication_commit_index")
	if err != nil {
		return // A fault may have stopped either node.
	}
	member := o.node(match[1])
	written, err := member.metric(ctx, "atoll_replication_written_index")
	current, _ := o.primaryAndLeader(primary.group) // A successor may have made the member truncate its log.
	if err != nil || written >= committed || current != primary {
		return
	}
	if member.region != primary.region && o.isEndingSwitch() { // That step removes the other region's members.
		return
	}
	o.findings.addf(redundancy, "%s is in sync with %d entries, but %s has committed %d", member.id, written, primary.id, committed)
}

// isEndingSwitch reports whether a region switch has taken its last step while a request to the metadata service may have been under way.
func (o *observer) isEndingSwitch() bool {
	const requestMax = 2 * time.Second
	o.mu.Lock()
	defer o.mu.Unlock()
	return time.Since(o.switchEnding) < requestMax
}
