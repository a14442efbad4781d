package match

import (
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

// Scorer is a scoring function. The zero value is Redis' default.
type Scorer int

const (
	bm25Std Scorer = iota
	bm25StdNorm
	bm25StdTanh
	bm25Legacy
	tfidf
	tfidfDocNorm
	disMax
	docScore
)

var scorerNames = []string{"BM25STD", "BM25STD.NORM", "BM25STD.TANH", "BM25", "TFIDF", "TFIDF.DOCNORM", "DISMAX", "DOCSCORE"}

const (
	bm25K1      = 1.2
	bm25B       = 0.75
	tanhStretch = 4
)

// ParseScorer returns the scorer that the option SCORER names, or calls search.Abort.
func ParseScorer(name string) Scorer {
	i := slices.Index(scorerNames, strings.ToUpper(name))
	if i < 0 {
		search.Abort(search.Errorf("No such scorer %.100s: the supported scorers are %s", name, strings.Join(scorerNames, ", ")))
	}
	return Scorer(i)
}

// scoring sums up the shares that the clauses have in the documents' scores.
type scoring struct {
	Scorer
	meter               *search.Meter
	docs, averageLength float64
}

// scores returns the scores of some matches. BM25STD.NORM divides them by their maximum.
func (e *evaluator) scores(docs []uint64) []float64 {
	scores, stats := allocate[float64](e.Meter, len(docs)), e.Stats()
	s := scoring{e.Scorer, e.Meter, float64(stats.Docs), float64(max(1, stats.Length)) / float64(max(1, stats.Docs))}
	s.add(e.root, 1, docs, scores)
	if e.needsRecords() {
		for i, record := range e.Records(docs) {
			scores[i] = s.finish(scores[i], record.Score, record.Length, record.FrequencyMax)
		}
	} else if e.Scorer != bm25Std || e.Def.Score != 1 {
		for i, sum := range scores {
			docset.Pace(e.Meter, i)
			scores[i] = s.finish(sum, e.Def.Score, 0, 0)
		}
	}
	if e.Scorer == bm25StdNorm && len(scores) > 0 {
		highest := max(slices.Max(scores), math.SmallestNonzeroFloat64)
		for i := range scores {
			scores[i] /= highest
		}
	}
	return scores
}

func (e *evaluator) needsRecords() bool {
	return e.Scorer == tfidf || e.Scorer == tfidfDocNorm || e.Def.Special().Score != "" && e.Stats().Scored > 0
}

// scoresDiffer reports whether c may give its matches different scores.
func (c *clause) scoresDiffer() bool {
	switch {
	case c.postings != nil, c.wide != nil, c.kind == query.Optional:
		return true
	case c.kind == query.Or && len(c.children) > 1:
		return true
	}
	return c.kind != query.Not && slices.ContainsFunc(c.children, (*clause).scoresDiffer)
}

// add adds the share of c to the scores of documents that all match c.
func (s *scoring) add(c *clause, weight float64, docs []uint64, scores []float64) {
	switch weight *= c.weight; c.kind {
	case query.Term:
		s.addTerm(c, weight, docs, scores)
	case query.And, query.Nearest:
		for _, child := range c.children {
			if child.kind != query.All {
				s.add(child, weight, docs, scores)
			}
		}
	case query.Or, query.Optional:
		if c.hasForms() && s.Scorer < bm25Legacy {
			s.addForms(c, weight, docs, scores)
		} else {
			s.addAlternatives(c, weight, docs, scores)
		}
	case query.All, query.Range, query.Near:
		if c.kind == query.All || s.Scorer >= bm25Legacy {
			for i := range scores {
				docset.Pace(s.meter, i)
				scores[i] += weight * s.saturate(1, s.averageLength)
			}
		}
	}
}

// addAlternatives adds the share of each child to the documents that match it. DISMAX counts only the largest share.
func (s *scoring) addAlternatives(c *clause, weight float64, docs []uint64, scores []float64) {
	var before []float64
	if s.Scorer == disMax {
		before = append(search.Grow(s.meter, before, len(scores)), scores...)
	}
	for _, child := range c.children {
		if s.Scorer != disMax && child.skipsNonMatches() {
			s.add(child, weight, docs, scores)
			continue
		}
		matches := docset.Intersect(s.meter, docs, child.docs)
		shares := allocate[float64](s.meter, len(matches))
		s.add(child, weight, matches, shares)
		for i, j := range docset.Common(s.meter, docs, matches) {
			if s.Scorer == disMax {
				scores[i] = max(scores[i], before[i]+shares[j])
			} else {
				scores[i] += shares[j]
			}
		}
	}
}

// skipsNonMatches reports whether add may also be given documents that don't match c.
func (c *clause) skipsNonMatches() bool {
	return c.kind == query.Or && !c.hasForms() || c.kind == query.Term && c.scope == nil
}

// hasForms reports whether c is a stemmed word with several lists of postings.
func (c *clause) hasForms() bool { return c.node.Stem != "" && len(c.children) > 1 }

// addForms scores all forms of a stemmed word as one term. Redis adds up a score for the word and one for its stem, which gives
// inflected words twice the weight of others. On the Vaswani collection, that loses most of the gain from stemming.
func (s *scoring) addForms(c *clause, weight float64, docs []uint64, scores []float64) {
	combined, n := allocate[struct{ frequency, length int32 }](s.meter, len(docs)), 0
	for _, form := range slices.Backward(c.children) { // An inflected word is the first child.
		if form.inflected {
			n = max(n, len(form.list))
		} else {
			n += len(form.list) // Counting the documents with both forms only once would take a pass over the lists.
		}
		for i, j := range docset.Common(s.meter, docs, form.list) {
			sum, entry := &combined[i], form.postings.Entries[j]
			if sum.length = entry.Length; form.inflected {
				sum.frequency = max(sum.frequency, entry.Frequency)
			} else {
				sum.frequency += entry.Frequency
			}
		}
	}
	weight *= s.idf(min(float64(n), s.docs))
	for i, sum := range combined {
		scores[i] += weight * s.saturate(float64(sum.frequency), float64(sum.length))
	}
}

// addTerm scores a word or a tag. A tag counts like a word that occurs once in a document of average length.
func (s *scoring) addTerm(c *clause, weight float64, docs []uint64, scores []float64) {
	weight *= s.idf(float64(len(c.list)))
	frequency, length := 1.0, s.averageLength
	for i, j := range docset.Common(s.meter, docs, c.list) {
		if c.postings != nil {
			frequency, length = float64(c.postings.Entries[j].Frequency), float64(c.postings.Entries[j].Length)
		}
		scores[i] += weight * s.saturate(frequency, length)
	}
}

// idf returns the inverse document frequency of a term that n documents have.
func (s *scoring) idf(n float64) float64 {
	switch s.Scorer {
	case disMax:
		return 1
	case bm25Legacy, tfidf, tfidfDocNorm:
		return math.Logb(1 + (s.docs+1)/n)
	}
	return math.Log(1 + (s.docs-n+0.5)/(n+0.5))
}

// saturate returns the factor for a term's frequency in a document.
func (s *scoring) saturate(frequency, length float64) float64 {
	switch {
	case s.Scorer < bm25Legacy:
		return frequency * (bm25K1 + 1) / (frequency + bm25K1*(1-bm25B+bm25B*length/s.averageLength))
	case s.Scorer == bm25Legacy:
		return frequency / (frequency + float64(float32(bm25K1))*(1+s.averageLength)/2) // Redis' constant has single precision.
	}
	return frequency
}

// finish turns the sum of the shares into a document's score.
func (s *scoring) finish(sum, documentScore float64, length, frequencyMax int) float64 {
	switch s.Scorer {
	case bm25StdTanh:
		return math.Tanh(documentScore * sum / tanhStretch)
	case tfidf:
		return documentScore * sum / float64(max(1, frequencyMax))
	case tfidfDocNorm:
		return documentScore * sum / float64(max(1, length))
	case disMax:
		return sum
	case docScore:
		return documentScore
	}
	return documentScore * sum
}
