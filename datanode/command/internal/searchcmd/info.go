package searchcmd

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/internal/acl"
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
		if len(r.Tag(field, tag)) > 0 { // Otherwise its documents have expired.
			c.Out.BulkString(tag)
			count++
		}
	}
	insertHeader(c.Out, start, c.Out.Set, count)
	return nil
}

// infoCommand implements FT.INFO. Clients read the entries up to num_docs, and the first ones of each nested map, by position.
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
	m.int("num_docs", stats.Docs)
	writeSizes(m, stats)
	m.int("hash_indexing_failures", stats.Failures)
	m.int("indexing", indexing)
	m.double("percent_indexed", progress.Fraction)
	if ix.Def.StopWords != nil {
		m.list("stopwords_list", ix.Def.StopWords)
	}
	writeFailures(m.key("Index Errors"), r, stats.Failures, status)
	writeVectorStats(m.key("vector_stats"), r)
	m.end()
	return nil
}

func writeSizes(m *mapWriter, stats index.Stats) {
	m.int("num_records", stats.Postings)
	m.double("records_per_doc_avg", float64(stats.Postings)/float64(max(1, stats.Docs)))
	m.double("total_index_memory_sz_mb", float64(stats.Bytes)/(1<<20))

	// These describe Redis' structures in memory, which Atoll doesn't have. Clients expect to find them.
	m.int("max_doc_id", 0)
	m.int("num_terms", 0)
	for name := range strings.FieldsSeq("inverted_sz_mb vector_index_sz_mb offset_vectors_sz_mb doc_table_size_mb key_table_size_mb " +
		"bytes_per_record_avg offsets_per_term_avg offset_bits_per_record_avg") {
		m.double(name, 0)
	}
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

func writeFailures(out *family.Reply, r *index.Reader, count int, backfillStatus string) {
	last, ok := r.LastFailure()
	if !ok {
		last = index.Failure{Key: "N/A", Reason: "N/A"}
	}
	m := beginMap(out)
	m.int("indexing failures", count)
	m.text("last indexing error", last.Reason)
	m.text("last indexing error key", last.Key)
	m.text("background indexing status", backfillStatus)
	m.end()
}

func writeVectorStats(out *family.Reply, r *index.Reader) {
	fields := beginMap(out)
	for i := range r.Def.Fields {
		if r.Def.Fields[i].Type != schema.Vector {
			continue
		}
		field, rows := r.VectorField(i)
		info := field.Info(rows)
		m := beginMap(fields.key(r.Def.Fields[i].Name))
		m.int("vector_partitions", info.Partitions)
		m.int("vector_probes", info.Probes)
		m.double("vector_recall", info.Recall)
		m.int("vector_backlog", info.Backlog)
		m.end()
	}
	fields.end()
}
