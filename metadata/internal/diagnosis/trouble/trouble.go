// Package trouble explains each thing that can go wrong with a cluster, once.
//
// A row of the table has the trouble's problem codes, which atoll status shows, its Prometheus alerts, and the console's forms that fix
// it. The diagnosis and the console read the table. TestGeneratedFiles writes both copies of alerts.yml and the runbook from it.
//
// The table says what holds for every case of a trouble. Messages that name a node or a namespace are made where a problem is detected.
package trouble

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	critical = adminapi.SeverityCritical
	unknown  = adminapi.SeverityUnknown
	warning  = adminapi.SeverityWarning
)

// Trouble is a row of the table, and a section of the runbook. Its texts are Markdown, whose links are paths from the repository's root.
type Trouble struct {
	Title   string
	Meaning string
	// Action says what to do. Alerts and some problems show it without the other texts, so it must stand alone, and has no links.
	Action  string
	Details string // Optional. Only the runbook shows it, directly after Action.

	Problems []Problem
	Alerts   []Alert
}

// Problem describes a kind of problem. Alerts and scripts depend on its code, so a released code keeps its spelling and meaning.
type Problem struct {
	Kind     Kind
	Code     string
	Severity string
	Forms    []Form
}

// Alert is a Prometheus rule. A released alert keeps its name, and its severity label.
type Alert struct {
	Name     string
	Severity string
	For      string // in Prometheus' syntax; empty: it fires at once
	Expr     string
	Summary  string // a template of Prometheus
}

// Form is a page of the console that does what a problem's action advises.
type Form struct {
	Label string
	Path  string // of a route of the console
}

// The forms that several problems share.
var (
	backUp       = Form{"Back up now", "/backups/run"}
	changeLimits = Form{"Change limits", "/namespaces/{name}/limits"}
	moveShard    = Form{"Move the shard", "/namespaces/{name}/move"}
	cancelMove   = Form{"Cancel the move", "/namespaces/{name}/move/cancel"}
)

// chapter is a part of the table, and of the runbook.
type chapter struct {
	title    string
	troubles []Trouble
}

var table = []chapter{
	{"Nodes", nodeTroubles},
	{"Primaries and replicas", groupTroubles},
	{"Disks", diskTroubles},
	{"The metadata service", metadataTroubles},
	{"Tenants and clients", clientTroubles},
	{"Backups and moves", transferTroubles},
	{"Regions", regionTroubles},
}

func allTroubles() (all []Trouble) {
	for _, c := range table {
		all = append(all, c.troubles...)
	}
	return all
}

// plainAction returns the action without Markdown.
func (t Trouble) plainAction() string { return strings.ReplaceAll(t.Action, "`", "") }

// entry is what the table says about one kind.
type entry struct {
	problem Problem
	trouble Trouble
}

var byKind = indexByKind()

func indexByKind() (index [kindCount]entry) {
	for _, t := range allTroubles() {
		for _, p := range t.Problems {
			index[p.Kind] = entry{p, t}
		}
	}
	return index
}

// Problems returns every kind of problem, in the order of their constants.
func Problems() (all []Problem) {
	for kind := range kindCount {
		all = append(all, kind.Problem())
	}
	return all
}

// Forms returns the console's forms for a code. Most codes have none, nor has one of a later release.
func Forms(code string) []Form {
	i := slices.IndexFunc(byKind[:], func(e entry) bool { return e.problem.Code == code })
	if i < 0 {
		return nil
	}
	return byKind[i].problem.Forms
}

// Problem returns the kind's code, severity and forms.
func (k Kind) Problem() Problem { return byKind[k].problem }

// Action returns the action of the kind's row, in the style of a message: in lower case at first, and without the final period.
func (k Kind) Action() string {
	action := strings.TrimSuffix(byKind[k].trouble.plainAction(), ".")
	return strings.ToLower(action[:1]) + action[1:]
}
