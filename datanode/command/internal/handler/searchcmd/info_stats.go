package searchcmd

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// The statistics of FT.INFO. Most describe structures that Atoll doesn't have. They are 0, and keep the others at Redis' positions.

func (m *mapWriter) zeroInts(names ...string) {
	for _, name := range names {
		m.int(name, 0)
	}
}

func (m *mapWriter) zeroDoubles(names ...string) {
	for _, name := range names {
		m.double(name, 0)
	}
}

func writeSizes(m *mapWriter, stats index.Stats) {
	m.int("num_docs", stats.Docs)
	m.zeroInts("max_doc_id", "num_terms")
	m.int("num_records", stats.Postings)
	m.zeroDoubles("inverted_sz_mb", "vector_index_sz_mb")
	m.zeroInts("total_inverted_index_blocks")
	m.zeroDoubles("offset_vectors_sz_mb", "doc_table_size_mb", "sortable_values_size_mb", "key_table_size_mb", "tag_overhead_sz_mb", "text_overhead_sz_mb")
	m.double("total_index_memory_sz_mb", float64(stats.Bytes)/(1<<20))
	m.zeroDoubles("geoshapes_sz_mb")
	m.double("records_per_doc_avg", float64(stats.Postings)/float64(max(1, stats.Docs)))
	m.zeroDoubles("bytes_per_record_avg", "offsets_per_term_avg", "offset_bits_per_record_avg")
}

func writeCollectorStats(out *family.Reply) {
	m := beginMap(out)
	m.zeroDoubles("bytes_collected", "total_ms_run", "total_cycles", "average_cycle_time_ms", "last_run_time_ms", "gc_numeric_trees_missed", "gc_blocks_denied")
	m.end()
}

func writeCursorStats(out *family.Reply) {
	m := beginMap(out)
	m.zeroInts("global_idle", "global_total")
	m.int("index_capacity", cursorsMax)
	m.zeroInts("index_total")
	m.end()
}

func writeDialectStats(out *family.Reply) {
	m := beginMap(out)
	for i := range schema.DialectMax {
		m.int("dialect_"+strconv.Itoa(i+1), 0)
	}
	m.end()
}

func noFailure() index.Failure { return index.Failure{Key: "N/A", Reason: "N/A"} }

func writeFailures(out *family.Reply, count int, last index.Failure, backfillStatus string) {
	m := beginMap(out)
	m.int("indexing failures", count)
	m.text("last indexing error", last.Reason)
	m.text("last indexing error key", last.Key)
	m.textIfSet("background indexing status", backfillStatus)
	m.end()
}

func writeFieldStats(out *family.Reply, fields []schema.Field) {
	out.Array(len(fields))
	for i := range fields {
		m := beginMap(out)
		m.text("identifier", fields[i].Path)
		m.text("attribute", fields[i].Name)
		writeFailures(m.key("Index Errors"), 0, noFailure(), "")
		m.end()
	}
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
		m.int("vector_recall_queries", info.Audits)
		m.end()
	}
	fields.end()
}
