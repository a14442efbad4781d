package console

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// operationOf returns the API operation that a form needs, or "" if its path is not that of a route.
func operationOf(form trouble.Form) string {
	routes := Routes()
	if i := slices.IndexFunc(routes, func(route Route) bool { return route.Path == form.Path }); i >= 0 {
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
	Forms           []link // The forms that the user may use.
}

func loadVerdict(ctx context.Context, r *request) (verdict, error) {
	diagnosis, err := r.api.Problems(ctx)
	if err != nil {
		return verdict{}, err
	}
	out := verdict{Verdict: diagnosis.Verdict}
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
		for _, form := range trouble.Forms(p.Code) {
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
			if slices.Contains(callers[row.Namespace].Operations, operationOf(form)) {
				path := strings.Replace(form.Path, "{name}", row.Namespace, 1) // A name has no slashes.
				to := r.console.url(strings.Split(path, "/")[1:]...)
				if row.Shard != "" {
					to += "?shard=" + row.Shard
				}
				row.Forms = append(row.Forms, link{form.Label, to})
			}
		}
		out.Problems = append(out.Problems, row)
	}
	return out, nil
}
