package searchcmd

import (
	"bytes"
	"cmp"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/internal/access/acl"
)

func listCommand(c *call) error {
	var names []string
	for _, ix := range c.db.Indexes() {
		if c.host.Allows(ix.Def.Prefixes, acl.Read) {
			names = append(names, ix.Def.Name)
		}
	}
	c.Out.Set(len(names))
	writeStrings(c.Out, names)
	return nil
}

func tagValsCommand(c *call) error {
	_, ix := c.nextIndex()
	if ix == nil {
		return errUnknownIndexCapital
	}
	field := ix.Def.FieldNumber(c.nextName("field"))
	switch {
	case field < 0:
		return search.Error("No such field")
	case ix.Def.Fields[field].Type != schema.Tag:
		return search.Error("Not a tag field")
	}
	r, start, count := c.db.Read(ix), c.Out.Len(), 0
	for tag := range r.Tags(field, "") {
		if docs := r.Tag(field, tag); len(docs) > 0 { // Otherwise its documents have expired.
			c.Out.BulkString(r.Spelling(field, tag, docs[0]))
			count++
		}
	}
	insertHeader(c.Out, start, c.Out.Set, count)
	return nil
}

// infoCommand implements FT.INFO. Clients read it by position, so each map has the entries of Redis 8.2 in their order, and then Atoll's own.
func infoCommand(c *call) error {
	_, ix := c.nextIndex()
	if ix == nil {
		return errUnknownIndex
	}
	r := c.db.Read(ix)
	stats, progress := r.Stats(), r.Progress()
	indexing, status := 0, "OK"
	if progress.Building {
		indexing = 1
		if err := c.host.BackfillStall(); err != nil {
			status = err.Error()
		}
	}

	m := beginMap(c.Out)
	m.text("index_name", ix.Def.Name)
	m.list("index_options", ix.Def.Hints)
	writeDefinition(m.key("index_definition"), ix.Def)
	m.key("attributes").Array(len(ix.Def.Fields))
	for i := range ix.Def.Fields {
		writeAttribute(c.Out, &ix.Def.Fields[i])
	}
	writeSizes(m, stats)
	m.int("hash_indexing_failures", stats.Failures)
	m.zeroDoubles("total_indexing_time")
	m.int("indexing", indexing)
	m.double("percent_indexed", progress.Fraction)
	m.zeroInts("number_of_uses", "cleaning")
	writeCollectorStats(m.key("gc_stats"))
	writeCursorStats(m.key("cursor_stats"))
	if ix.Def.StopWords != nil {
		m.list("stopwords_list", ix.Def.StopWords)
	}
	writeDialectStats(m.key("dialect_stats"))
	last, _ := r.LastFailure()
	writeFailures(m.key("Index Errors"), stats.Failures, cmp.Or(last, noFailure()), status)
	writeFieldStats(m.key("field statistics"), ix.Def.Fields)

	writeVectorStats(m.key("vector_stats"), r)
	m.int("index_format", int(ix.Def.Format()))
	m.text("stemming", strconv.FormatBool(analysis.HasStemmer(ix.Def.Language)))
	m.end()
	return nil
}

func writeDefinition(out *family.Reply, def *schema.Index) {
	m := beginMap(out)
	m.text("key_type", def.KeyType())
	m.list("prefixes", def.Prefixes)
	m.textIfSet("filter", def.Filter)
	if def.Language != schema.DefaultLanguage {
		m.text("default_language", def.Language)
	}
	m.textIfSet("language_field", def.LanguageField)
	m.double("default_score", def.Score)
	m.textIfSet("score_field", def.ScoreField)
	m.textIfSet("payload_field", def.PayloadField)
	m.text("indexes_all", strconv.FormatBool(def.IndexAll))
	m.intIfSet("default_dialect", def.Dialect)
	if def.NoDefaultLimit {
		m.text("no_default_limit", "true")
	}
	m.end()
}

func writeAttribute(out *family.Reply, f *schema.Field) {
	m := beginMap(out)
	m.text("identifier", f.Path)
	m.text("attribute", f.Name)
	m.text("type", string(f.Type))
	switch f.Type {
	case schema.Text:
		m.double("WEIGHT", f.Weight)
		m.textIfSet("PHONETIC", f.Phonetic)
	case schema.Tag:
		m.key("SEPARATOR").Bulk(bytes.Trim([]byte{f.Separator}, "\x00"))
	case schema.Vector:
		writeVectorOptions(m, &f.Vector)
	}
	flags := flagsOf(f)
	if out.Proto() < 3 {
		writeStrings(out, flags)
		insertHeader(out, m.start, out.Array, 2*m.entries+len(flags))
		return
	}
	m.list("flags", flags)
	m.end()
}

func flagsOf(f *schema.Field) (names []string) {
	for _, flag := range []struct {
		name string
		set  bool
	}{
		{"CASESENSITIVE", f.CaseSensitive}, {"SORTABLE", f.Sortable}, {"UNF", f.Unnormalized}, {"NOSTEM", f.NoStem},
		{"NOINDEX", f.NoIndex}, {"WITHSUFFIXTRIE", f.SuffixTrie}, {"INDEXEMPTY", f.IndexEmpty}, {"INDEXMISSING", f.IndexMissing},
	} {
		if flag.set {
			names = append(names, flag.name)
		}
	}
	return names
}

func writeVectorOptions(m *mapWriter, v *schema.VectorOptions) {
	m.text("algorithm", string(v.Algorithm))
	m.text("data_type", string(v.Element))
	m.int("dim", v.Dimensions)
	m.text("distance_metric", string(v.Metric))
	if v.Algorithm == schema.HNSW {
		const redisM, redisEFConstruction = 16, 200
		m.int("M", cmp.Or(v.Tuning.M, redisM))
		m.int("ef_construction", cmp.Or(v.Tuning.EFConstruction, redisEFConstruction))
	}
	m.intIfSet("ef_runtime", v.Tuning.EFRuntime)
	if v.Tuning.Epsilon != 0 {
		m.double("epsilon", v.Tuning.Epsilon)
	}
	m.intIfSet("initial_cap", v.Tuning.InitialCapacity)
	m.intIfSet("block_size", v.Tuning.BlockSize)
}
