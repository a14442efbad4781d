// Package hybrid ranks documents by a text query and a vector query together, for FT.HYBRID. Package match finds the best
// documents of each, and their combined scores become the input of an aggregation.
package hybrid

import (
	"math"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/query"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// ranking is the best documents of one query, in order.
type ranking struct {
	hits   []match.Hit
	weight float64
	name   string // Under which rows have its score, or empty.
}

// Run returns the documents that either query has among its best, and the names of their scores. text and filter are the
// parsed Text and Filter. It must be called within document.Catch.
func (r *Request) Run(reader *index.Reader, text, filter *query.Query, o match.Options) (found aggregate.Matches, names []string) {
	if text.Root.HasVector() || filter.Root.HasVector() {
		abort("Vector expressions are not allowed in FT.HYBRID SEARCH or VSIM FILTER")
	}
	byVector := ranking{r.nearest(reader, filter, o), r.beta, r.vectorName}
	o.Scores = true
	o.UnscoredTags = true
	_, hits := match.Top(reader, text, o, match.Page{Limit: r.window})
	return r.combine(reader.Meter, ranking{hits, r.alpha, r.textName}, byVector)
}

// nearest returns the hits of the vector query, with their similarities as scores.
func (r *Request) nearest(reader *index.Reader, filter *query.Query, o match.Options) []match.Hit {
	v := r.vector
	v.K = min(v.K, r.window)
	v.Yield = "distance"
	for reader.Def.FieldNumber(v.Yield) >= 0 {
		v.Yield += "_"
	}
	_, hits := match.Top(reader, filter.WithVector(r.kind, r.field, &v), o, match.Page{Limit: r.window, SortBy: v.Yield})
	for i := range hits {
		hits[i].Score = similarity(reader.Def.Fields[r.field].Vector.Metric, hits[i].Distances[0])
	}
	return hits
}

// similarity maps a distance to a score, which is 1 for equal unit vectors.
func similarity(metric schema.Metric, distance float64) float64 {
	if metric == schema.L2 {
		return 1 / (1 + distance)
	}
	return 1 - distance/2
}

func (r *Request) combine(m *search.Meter, rankings ...ranking) (found aggregate.Matches, names []string) {
	for _, list := range rankings {
		for _, hit := range list.hits {
			found.Docs = append(search.Grow(m, found.Docs, 1), hit.Doc)
		}
	}
	found.Docs = docset.Of(m, found.Docs)
	combined := filled(m, len(found.Docs), 0)
	for _, list := range rankings {
		scores := filled(m, len(found.Docs), math.NaN())
		for rank, hit := range list.hits {
			m.Spend(1)
			i := docset.Seek(found.Docs, 0, hit.Doc)
			scores[i] = hit.Score
			if r.linear {
				combined[i] += list.weight * hit.Score
			} else { // Reciprocal rank fusion: Cormack, Clarke and Büttcher, SIGIR 2009.
				combined[i] += 1 / (r.constant + float64(rank+1))
			}
		}
		if list.name != "" {
			found.Numbers = append(found.Numbers, scores)
			names = append(names, list.name)
		}
	}
	found.Numbers = append(found.Numbers, combined)
	return found, append(names, r.ScoreName)
}

func filled(m *search.Meter, n int, x float64) []float64 {
	list := search.Grow(m, []float64(nil), n)[:n]
	for i := range list {
		list[i] = x
	}
	return list
}
