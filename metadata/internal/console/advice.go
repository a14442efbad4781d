package console

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// remedy is a form that does what a problem's action advises.
type remedy struct {
	label string
	path  string // That of a Route.
}

// remedies returns the forms for each code of a problem. The console has none for the other codes.
func remedies() map[string][]remedy {
	const one = "/namespaces/{name}"
	backUp, cancelMove := remedy{"Back up now", "/backups/run"}, remedy{"Cancel the move", one + "/move/cancel"}
	limits := remedy{"Change limits", one + "/limits"}
	return map[string][]remedy{
		"backup_failing":           {backUp, {"Change the destination", "/backups/schedule"}},
		"backup_overdue":           {backUp},
		"backup_damaged":           {backUp},
		"backup_unprunable":        {backUp},
		"namespace_at_limit":       {limits},
		"namespace_dominates_node": {{"Limit its execution time", limits.path}},
		"namespace_conflict":       {{"Suspend the namespace", one + "/suspend"}},
		"shard_at_limit":           {limits},
		"shard_large":              {{"Move the shard", one + "/move"}},
		"shard_busy":               {{"Move the shard", one + "/move"}},
		"move_failed":              {{"Move again", one + "/move"}, cancelMove},
		"move_behind":              {{"Limit its writes", limits.path}, cancelMove},
		"move_blocked":             {cancelMove},
	}
}

// operation returns the API operation that the form needs, or "" if its path is not that of a route.
func (m remedy) operation() string {
	routes := Routes()
	if i := slices.IndexFunc(routes, func(route Route) bool { return route.Path == m.path }); i >= 0 {
		return routes[i].Operation
	}
	return ""
}

type link struct{ Label, URL string }

// verdict is the cluster's diagnosis, as the overview shows it.
type verdict struct {
	Verdict  string
	Problems []problemRow
}

type problemRow struct {
	adminapi.ClusterProblem
	Namespace, Node string // The name of the subject, if it is one of these.
	Shard           string // The id of the namespace's shard, if that is the subject.
	Forms           []link // The remedies that the user may use.
}

func loadVerdict(ctx context.Context, r *request) (verdict, error) {
	diagnosis, err := r.api.Problems(ctx)
	if err != nil {
		return verdict{}, err
	}
	out, byCode := verdict{Verdict: diagnosis.Verdict}, remedies()
	callers := map[string]*adminapi.Caller{"": r.Caller} // By namespace, because the user's rights may differ between them.
	for _, p := range diagnosis.Problems {
		row := problemRow{ClusterProblem: p}
		about := subject.Parse(p.Subject)
		switch about.Kind {
		case subject.KindNamespace:
			row.Namespace = about.Name
		case subject.KindShard:
			row.Namespace = about.Name
			row.Shard = strconv.FormatUint(about.ID, 10)
		case subject.KindDataNode:
			row.Node = about.Name
		}
		for _, m := range byCode[p.Code] {
			if p.Subject == "" { // The entry only counts the problems that are not listed.
				break
			}
			if callers[row.Namespace] == nil {
				caller, err := r.api.Caller(ctx, row.Namespace)
				if err != nil {
					return verdict{}, err
				}
				callers[row.Namespace] = &caller
			}
			if slices.Contains(callers[row.Namespace].Operations, m.operation()) {
				path := strings.Replace(m.path, "{name}", row.Namespace, 1) // A name has no slashes.
				to := r.console.url(strings.Split(path, "/")[1:]...)
				if row.Shard != "" {
					to += "?shard=" + row.Shard
				}
				row.Forms = append(row.Forms, link{m.label, to})
			}
		}
		out.Problems = append(out.Problems, row)
	}
	return out, nil
}
