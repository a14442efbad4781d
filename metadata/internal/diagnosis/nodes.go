package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	viewLagMax   = 30 * time.Second
	clockSkewMax = time.Minute
)

// contactState returns the state of the metadata leader's connection to a data node, and how long that state has lasted.
func (f *finder) contactState(id string) (atollpb.Contact, time.Duration) {
	m := f.memberState(id)
	return m.GetContact(), millis(m.GetContactMs())
}

// memberState returns what the metadata leader knows from a data node's heartbeats, or nil.
func (f *finder) memberState(id string) *atollpb.MemberState {
	for _, m := range f.Groups[f.State.GroupOfNode(id).GetId()].GetMembers() {
		if m.NodeId == id {
			return m
		}
	}
	return nil
}

// isDown reports whether a data node has stopped reporting. A node also counts as down, without waiting for its report to
// expire, if its port began to refuse connections after its last report.
func (f *finder) isDown(id string) bool {
	r, known := f.reports[id]
	contact, since := f.contactState(id)
	return known && (!r.Live || contact == atollpb.Contact_CONTACT_REFUSED && since < r.Age)
}

// hasReported reports whether a data node has sent this leader a report.
func (f *finder) hasReported(id string) bool {
	return f.reports[id].GetState() != atollpb.NodeState_NODE_STATE_UNSPECIFIED
}

// reportIsCurrent reports whether a data node's report can be relied on.
func (f *finder) reportIsCurrent(id string) bool { return f.hasReported(id) && !f.isDown(id) }

// isServing reports whether a data node answers clients, even if it is read-only.
func (f *finder) isServing(id string) bool {
	state := f.reports[id].GetState()
	return !f.isDown(id) && (state == atollpb.NodeState_NODE_STATE_SERVING || state == atollpb.NodeState_NODE_STATE_READ_ONLY)
}

func stateText(r control.Report) string {
	state := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(r.GetState().String(), "NODE_STATE_")), "_", "-")
	if r.GetNote() != "" {
		return state + ": " + r.Note
	}
	return state
}

func (f *finder) checkNode(id string) {
	about := subject.DataNode(id)
	r := f.reports[id]
	g := f.State.GroupOfNode(id)
	switch {
	case f.memberState(id).GetStalledMs() > 0: // Its reports may have stopped too.
		f.addProblem(trouble.DiskStalled, about, "its disk has hung or crawled for "+rounded(millis(f.memberState(id).StalledMs)),
			"check the volume of its --data-dir; the node rejoins by itself when the disk has recovered")
		return
	case f.isDown(id):
		summary := "has not reported for " + rounded(r.Age)
		if contact, _ := f.contactState(id); contact == atollpb.Contact_CONTACT_REFUSED {
			summary = "is not running: its port refuses connections"
		} else if !f.hasReported(id) {
			summary = "has not reported since the metadata leader was elected, " + rounded(r.Age) + " ago"
		}
		action := "start it, or check its network; if it is permanently gone, run atoll node remove " + id
		if f.State.IsGroupDrained(g.GetId()) {
			action = fmt.Sprintf("group %d is evacuated, so remove its nodes, the primary last: atoll node remove %s", g.Id, id)
		}
		f.addProblem(trouble.NodeDown, about, summary, action)
		return
	case !f.hasReported(id):
		f.addProblem(trouble.NotReported, about, "has not reported to this metadata leader yet", "try again in a few seconds")
		return
	case id == g.GetPrimary(): // checkPrimary checks the primary's state
	case !f.isServing(id):
		f.addProblem(trouble.NodeNotServing, about, "is "+stateText(r), "if the node is starting or in a full sync, wait until it has finished; otherwise see its log")
	default:
		f.checkReplica(id, g)
	}
	f.checkReachable(about, id)
	f.checkStore(about, r)
	f.checkCertificates(about, r.Health.GetCertificates())
	f.checkLagAndSkew(about, r)
}

// checkReachable reports a running node that the metadata leader or other data nodes can't connect to.
func (f *finder) checkReachable(about subject.Ref, id string) {
	action := "check the firewall and the address that it advertises, " + f.State.Node(id).GetClusterAddr()
	liveMax := f.TimeoutScale.Scale(control.LiveMax)
	if contact, since := f.contactState(id); since > liveMax && since > f.reports[id].Age+liveMax &&
		(contact == atollpb.Contact_CONTACT_REFUSED || contact == atollpb.Contact_CONTACT_SILENT) {
		f.addProblem(trouble.NodeUnreachable, about, "sends reports, but the metadata leader can't connect to it, so it can't take part in a failover", action)
		return
	}
	if id != f.State.GroupOfNode(id).GetPrimary() { // Sessions only go to primaries.
		return
	}
	var callers []string
	for caller, report := range f.reports {
		if report.Live && slices.Contains(report.GetHealth().GetUnreachable(), id) {
			callers = append(callers, caller)
		}
	}
	if len(callers) > 0 {
		slices.Sort(callers)
		f.addProblem(trouble.NodeUnreachable, about, "is a primary that these nodes can't connect to, so their clients get TRYAGAIN: "+strings.Join(callers, ", "), action)
	}
}

func (f *finder) checkStore(about subject.Ref, r control.Report) {
	if r.LostKeys > 0 {
		f.addProblem(trouble.LostWrites, about, fmt.Sprintf("holds %d keys whose writes were lost in a failover", r.LostKeys),
			"inspect them with atoll lost show "+r.NodeId+", then run atoll lost restore or atoll lost remove")
	}
	h := r.Health
	if h == nil {
		summary := "runs an earlier release, which does not report its disk, certificates and imports"
		if r.Note != "" {
			summary += "; it is " + stateText(r)
		}
		f.addProblem(trouble.NotReported, about, summary, "upgrade it")
		return
	}
	f.checkDisk(about, r)
	if h.Damaged {
		f.addGeneralProblem(trouble.Damaged, about, "found damaged data, and refuses writes")
	}
	if h.DirectoryLost {
		f.addGeneralProblem(trouble.DirectoryLost, about, "its data directory was removed or replaced, so it refuses writes")
	}
	if h.Differs != "" {
		f.addProblem(trouble.CopiesDiffer, about, h.Differs, trouble.CopiesDiffer.Action()+" (see docs/reference/alerts.md#atollcopiesdiffer)")
	}
	if h.DivergedSaves > 0 {
		f.addProblem(trouble.LostWrites, about, fmt.Sprintf("keeps %d saves with writes that the primary lacks", h.DivergedSaves),
			"copy what you need from data/saves/diverged-* (atoll server --from opens one), then remove them")
	}
}

func (f *finder) checkLagAndSkew(about subject.Ref, r control.Report) {
	for oldest := range f.State.Audit(r.ViewRevision) { // the first change that the node lacks
		if lag := f.Now.Sub(oldest.At); lag > viewLagMax && r.ViewRevision > 0 && r.ViewRevision < f.State.Revision() {
			f.addGeneralProblem(trouble.ViewBehind, about, "has not applied the metadata changes of the last "+rounded(lag)+", so revoked tokens may still work there")
		}
		break
	}
	if skew := time.UnixMilli(r.TimeMs).Add(r.Age).Sub(f.Now).Abs(); r.TimeMs != 0 && skew > clockSkewMax {
		f.addGeneralProblem(trouble.ClockSkew, about, "its clock differs from the metadata service's by "+rounded(skew))
	}
}
