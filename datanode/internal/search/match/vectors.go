package match

import (
	"cmp"
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/query"
	"github.com/atolldb/atoll/datanode/internal/search/vector"
)

func (e *evaluator) planVector(c *clause) {
	const context = "Error parsing vector similarity query: "
	f, _ := e.VectorField(c.node.Field)
	blob := c.node.Vector.Blob
	if size := e.Def.Fields[c.node.Field].Vector.Dimensions * len(f.AppendElement(nil, 0)); len(blob) != size {
		search.Abort(search.Errorf(context+"query vector blob size (%d) does not match index's expected size (%d).", len(blob), size))
	}
	e.Meter.Spend(len(blob) / 256)
	if err := f.Check(blob); err != nil {
		search.Abort(search.Errorf(context+"%v", err))
	}
	e.vectors = append(e.vectors, c)
}

// findVectors sets the documents and the distances of a vector clause.
func (e *evaluator) findVectors(c *clause, among candidates) {
	if c.kind == query.Nearest && c.children[0].kind != query.All {
		among = candidates{docs: e.find(c.children[0], among)}
	}
	var filter vector.Filter
	if !among.all && (c.kind == query.Within || c.children[0].cost != optionalCost) { // Optional terms pass every document.
		filter = vector.Filter{Restricted: true, Only: among.docs}
	}
	filter = e.VectorFilter(c.node.Field, filter)
	v := c.node.Vector
	field, rows := e.VectorField(c.node.Field)
	field = field.Tuned(v.EFRuntime, v.Epsilon)
	var hits []vector.Hit
	if c.kind == query.Within {
		hits = field.Within(rows, v.Blob, v.Radius, filter)
	} else {
		hits = field.Nearest(rows, v.Blob, min(v.K, math.MaxInt32), filter)
	}
	slices.SortFunc(hits, func(a, b vector.Hit) int {
		e.Meter.Spend(1)
		return cmp.Compare(a.Doc, b.Doc)
	})
	c.docs, c.distances = allocate[uint64](e.Meter, len(hits)), allocate[float64](e.Meter, len(hits))
	for i, hit := range hits {
		c.docs[i], c.distances[i] = hit.Doc, hit.Distance
	}
}

// distances returns the named distance of each document, or NaN if its vector clause doesn't match the document.
func (e *evaluator) distances(name string, docs []uint64) []float64 {
	c := e.vectors[slices.IndexFunc(e.vectors, func(c *clause) bool { return c.node.Vector.Yield == name })]
	distances := allocate[float64](e.Meter, len(docs))
	for i := range distances {
		distances[i] = math.NaN()
	}
	for i, j := range docset.Common(e.Meter, docs, c.docs) {
		distances[i] = c.distances[j]
	}
	return distances
}
