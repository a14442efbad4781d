// Package diagnosis decides what is wrong with a cluster. It is the only place that does: the admin API, atoll status and the metrics all show its result.
//
// Find is a pure function of the metadata state and of what the nodes have reported. It follows two rules:
//
//   - Missing information is a problem of severity "unknown", never a sign of health. A new leader has no reports yet, and nodes of an earlier release
//     leave fields unset.
//   - The report of a node that is down is stale, so such a node has one problem, node_down, whatever it last said.
package diagnosis

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// listedMax bounds the problems of one code that a summary lists.
const listedMax = 20

// Input is what the metadata service knows at one moment.
type Input struct {
	Now     time.Time
	State   *raftfsm.State
	Reports []control.Report               // of every data node, with usage for the namespaces that Watched returns, and the sharded ones, and with the token uses of ExportedNamespaces
	Groups  map[uint32]*control.GroupState // a group is missing if the leader could not be asked about it
	Voters  []Voter
	Behind  []control.Behind // nodes that keep the cluster from raising its format version
	// Replicated iterates in name order over a group's replicated and durable namespaces. Nil: State is searched for them.
	Replicated func(group uint32) iter.Seq[*atollpb.Namespace]

	TimeoutScale rpc.TimeoutScale // multiplies how long a data node may be unreachable before that is a problem
}

// Voter is a metadata node.
type Voter struct {
	ID      string
	Zone    string                  // empty: it has registered none
	Silent  time.Duration           // how long it has not answered the leader; 0 if it answers, or if unknown
	Reached bool                    // it answered the request for its health
	Health  *atollpb.MetadataHealth // nil: it was not reached, or runs an earlier release

	Version     string // empty: it was not reached, or runs a release before 0.4.0
	UpgradeHold bool
	NonVoter    bool // It is in a standby region.
}

// Kinds returns the kinds of problems that Find can return, the worst first.
func Kinds() []trouble.Problem {
	return slices.DeleteFunc(trouble.Problems(), func(p trouble.Problem) bool { return p.Kind == trouble.NoMetadataLeader })
}

// Find returns all problems, the worst first.
func Find(in Input) []adminapi.ClusterProblem {
	f := &finder{Input: in, reports: map[string]control.Report{}}
	for _, r := range in.Reports {
		if in.State.Node(r.NodeId).GetIncarnation() == r.Incarnation { // ignore reports from a node's former data directory
			f.reports[r.NodeId] = r
		}
	}
	if f.checkWitnesses() { // Advice that is derived from outdated metadata could discard the newest data.
		return f.problems()
	}
	f.checkRegions()
	f.checkActiveRegion()
	f.checkVoters()
	f.checkAuthority()
	f.checkUpgrade()
	for g := range in.State.Groups() {
		f.checkGroup(g)
	}
	for n := range in.State.Nodes() {
		f.checkNode(n.Id)
		f.checkLoad(n.Id)
		f.checkHousekeeping(n.Id)
	}
	f.checkBackups()
	f.checkZones()
	f.checkNamespaces()
	f.checkExports()
	f.checkShards()
	f.checkLostChanges()
	f.checkMoves()
	f.checkMoveDelays()
	f.foldStandbyProblems()
	f.deferToStalledRegion()

	slices.SortStableFunc(f.found, func(a, b problem) int { return cmp.Compare(a.kind, b.kind) })
	return f.problems()
}

// Summarize derives the overall verdict from the result of Find, and lists at most listedMax problems of each code.
func Summarize(problems []adminapi.ClusterProblem) adminapi.Diagnosis {
	d := adminapi.Diagnosis{Verdict: adminapi.VerdictOK, Problems: []adminapi.ClusterProblem{}}
	for len(problems) > 0 {
		first, n := problems[0], 1
		for n < len(problems) && problems[n].Code == first.Code {
			n++
		}
		d.Problems = append(d.Problems, problems[:min(n, listedMax)]...)
		if n > listedMax {
			d.Problems = append(d.Problems, adminapi.ClusterProblem{
				Code: first.Code, Severity: first.Severity, Summary: fmt.Sprintf("%d more of this kind", n-listedMax), Action: "fix the problems above to see the rest",
			})
		}
		problems = problems[n:]
	}
	if len(d.Problems) > 0 {
		d.Verdict = d.Problems[0].Severity
	}
	return d
}

type finder struct {
	Input
	reports  map[string]control.Report // by node
	standbys standbyStatus

	stalledRegion string // The active region, if the disks of its metadata nodes keep it from committing.
	found         []problem
}

// problem is a problem that has been found. Later checks decide by its subject, which becomes text only in the result.
type problem struct {
	kind    trouble.Kind
	about   subject.Ref
	summary string
	action  string
}

func (p problem) isCritical() bool { return p.kind.Problem().Severity == adminapi.SeverityCritical }

// addGeneralProblem adds a problem whose action is the same in every case, and so comes from the table of troubles.
func (f *finder) addGeneralProblem(kind trouble.Kind, about subject.Ref, summary string) {
	f.addProblem(kind, about, summary, kind.Action())
}

func (f *finder) addProblem(kind trouble.Kind, about subject.Ref, summary, action string) {
	f.found = append(f.found, problem{kind: kind, about: about, summary: summary, action: action})
}

// problems returns what has been found, as the admin API shows it.
func (f *finder) problems() (list []adminapi.ClusterProblem) {
	for _, p := range f.found {
		row := p.kind.Problem()
		list = append(list, adminapi.ClusterProblem{Code: row.Code, Severity: row.Severity, Subject: p.about.String(), Summary: p.summary, Action: p.action})
	}
	return list
}

// rounded formats a duration for a message.
func rounded(d time.Duration) string {
	if d >= 48*time.Hour {
		return fmt.Sprintf("%d days", d/(24*time.Hour))
	}
	return d.Round(time.Second).String()
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
