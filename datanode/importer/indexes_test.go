package importer

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// bookIndexes defines two indexes with most options, and their documents.
var bookIndexes = []string{
	"FT.CREATE books PREFIX 2 b: c: FILTER @year>0 LANGUAGE german LANGUAGE_FIELD l SCORE 0.5 SCORE_FIELD s PAYLOAD_FIELD p NOHL STOPWORDS 2 der die SCHEMA " +
		"note TEXT SORTABLE NOINDEX t AS title TEXT WEIGHT 2 SORTABLE body TEXT NOSTEM WITHSUFFIXTRIE tags TAG SEPARATOR ; CASESENSITIVE year NUMERIC SORTABLE at GEO",
	"FT.CREATE vectors SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8 w VECTOR FLAT 6 TYPE FLOAT64 DIM 1 DISTANCE_METRIC IP",
	"FT.ALIASADD current books",
	"HSET b:1 t Kinder body x tags A;b year 2 v AAAAAAAA w AAAAAAAA", "HSET b:2 t Haus body Kinder tags a year 1 v BBBBBBBB w BBBBBBBB",
}

func checkLibrary(t *testing.T, ask func(...string) string) {
	t.Helper()
	for query, want := range map[string]string{
		"current @title:kind LANGUAGE german": "b:1", "books @tags:{a}": "b:2", "books * SORTBY year LIMIT 0 1": "b:2",
		"vectors *=>[KNN~1~@v~$v] PARAMS 2 v AAAAAAAA": "b:1", "vectors *=>[KNN~1~@w~$v] PARAMS 2 v AAAAAAAA": "b:2",
	} {
		args := strings.Fields("FT.SEARCH " + query + " NOCONTENT DIALECT 2")
		args[2] = strings.ReplaceAll(args[2], "~", " ")
		if got := ask(args...); !strings.Contains(got, want) || strings.Count(got, "b:") != 1 {
			t.Errorf("%s finds %q, want %s", query, got, want)
		}
	}
}

func (m *move) query(args ...string) string {
	return m.node.bench.Do(m.t, m.node.bench.Session(m.t, commandtest.AWriteSecret), args...)
}

func (m *move) export(before ...string) string {
	_, file, _ := strings.Cut(m.ask(append(before, "SYNC")...), "\r\n")
	return file
}

func (m *move) mustImport(file string, report ...string) {
	m.t.Helper()
	if err := m.importFile(file); err != nil {
		m.t.Fatal(err)
	}
	m.reports(report...)
}

// reports checks that the report has one note for each text, with the text's first word as its only name, and the rest in its kind.
func (m *move) reports(want ...string) {
	m.t.Helper()
	ok := len(m.report) == len(want)
	for _, text := range want {
		name, kind, _ := strings.Cut(text, " ")
		ok = ok && slices.ContainsFunc(m.report, func(n Note) bool {
			return n.Count == 1 && strings.Join(n.Names, "") == name && strings.Contains(n.Kind, kind)
		})
	}
	if !ok {
		m.t.Errorf("the report is %v, want %q", m.report, want)
	}
}

func (m *move) dial() *Conn {
	c, err := m.node.dial(m.t.Context())
	if err != nil {
		m.t.Fatal(err)
	}
	return c
}

func indexesAt(t *testing.T, c *Conn) (all *Indexes, leftOut []string) {
	all = new(Indexes)
	if err := all.AddFrom(t.Context(), c, func(kind, name string) { leftOut = append(leftOut, name+" "+kind) }); err != nil {
		t.Fatal(err)
	}
	return all, leftOut
}

// hasIndexes checks the name, the number of fields and the aliases of each index.
func (m *move) hasIndexes(want ...string) {
	m.t.Helper()
	var got []string
	all, _ := indexesAt(m.t, m.dial())
	for _, x := range all.list {
		got = append(got, fmt.Sprint(x.Name, " ", len(x.Fields), x.Aliases))
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("the indexes are %q, want %q", got, want)
	}
}

func TestIndexesRoundTrip(t *testing.T) {
	source, m := newMove(t, Address{}), newMove(t, Address{})
	source.ask("FT.CREATE books SCHEMA n NUMERIC", "HSET swapped n 1", "SWAPDB 0 3", "FT.CREATE json ON JSON SKIPINITIALSCAN SCHEMA $.t AS t TEXT PHONETIC dm:fr INDEXEMPTY")
	source.ask(bookIndexes...)
	m.mustImport(source.export())
	checkLibrary(t, m.query)
	if got := m.ask("SELECT 3", "FT.SEARCH books *"); !strings.Contains(got, "swapped") {
		t.Errorf("the index in database 3 finds %q", got)
	}
	content := func(file string) string { return file[strings.Index(file, rdb.AuxIndex) : len(file)-8] } // Without the time and the checksum.
	if got, want := content(m.export()), content(source.export()); got != want {
		t.Errorf("the copy exports\n%q\nand the original\n%q", got, want)
	}
	m.replace = true
	m.mustImport(strings.ReplaceAll(dumpOf(source.export()[9:len(source.export())-9]), rdb.AuxIndex, "other-field"), "json phonetic")
	checkLibrary(t, m.query) // These definitions came from RediSearch's record.
	m.mustImport(source.export("REPLCONF rdb-indexes no"))
	m.hasIndexes()
}

func TestIndexesLeftOut(t *testing.T) {
	source, m := newMove(t, Address{}), newMove(t, Address{})
	source.ask("FT.CREATE i SCHEMA n NUMERIC", "FT.ALIASADD a i")
	file := source.export()
	if err := source.importFile(file); !strings.HasPrefix(fmt.Sprint(err), "BUSYKEY") {
		t.Errorf("an import into a namespace with only an index ends with %v", err)
	}
	m.mustImport(dumpOf("\xf7"+string(rdb.AppendModuleID(nil, rdb.ModuleSearch, 99))+"\x02\x01\x02\x01\x00"), " all search indexes: the encoding 99")
	m.to = map[int]Route{0: {DB: 2}}
	m.mustImport(file, "i db != 0")
	m.to = map[int]Route{1: {}}
	m.mustImport(file, "i search index in database 0")
	view := commandtest.FullView(200)
	view.Cluster.FormatVersion, m.to = 3, nil
	m.node.bench.InstallView(t, view)
	m.mustImport(file, "i until every node")
}

// verbatimLog is like logOf, but keeps underscores.
func verbatimLog(lines ...string) string {
	var log []byte
	for _, line := range lines {
		log = respclient.AppendCommand(log, strings.Fields(line)...)
	}
	return string(log)
}

func TestReplicatedIndexCommands(t *testing.T) {
	m := newMove(t, Address{})
	m.mustImport(verbatimLog(
		"_FT._CREATEIFNX kept SCHEMA t TEXT PHONETIC dm:en", "FT._CREATEIFNX dropped SCHEMA t TEXT", "HSET k t x",
		"MULTI", "INCR n", "FT._CREATEIFNX shapes SCHEMA s GEOSHAPE", "INCR n", "EXEC", "FT._ALTERIFNX shapes SCHEMA ADD n NUMERIC",
		"SELECT 1", "FT._ALTERIFNX kept SCHEMA ADD n NUMERIC", "FT._ALTERIFNX kept SCHEMA ADD s GEOSHAPE",
		"FT._ALIASADDIFNX a dropped", "_FT.ALIASUPDATE a kept", "FT.ALIASUPDATE b kept", "FT.ALIASUPDATE b shapes", "FT._ALIASDELIFX b",
		"FT._ALIASADDIFNX c dropped", "FT._DROPINDEXIFX c _FORCEKEEPDOCS", "FT._DROPINDEXIFX shapes _FORCEKEEPDOCS", "FT.SYNUPDATE kept g x y", "FT.DICTADD d x",
	), "kept phonetic", "shapes search index: GEOSHAPE", "kept new fields", "kept synonyms", "d dictionary")
	m.hasIndexes("kept 2 [a]")
	if got := m.ask("GET n") + m.ask("EXISTS k"); got != "$1\r\n2\r\n:1\r\n" {
		t.Errorf("the keys are %q", got)
	}
}

func TestSwapOfIndexedDatabaseIsReported(t *testing.T) {
	newMove(t, Address{}).mustImport(verbatimLog("SWAPDB 3 0", "FT._CREATEIFNX i SCHEMA t TEXT", "SWAPDB 2 3", "SWAPDB 1 0"), "1 SWAPDB")
}

// Only the primaries of a cluster repeat each other's commands. From a single server, a repetition means that the definitions differ.
func TestRepeatedIndexCommands(t *testing.T) {
	for ranges, report := range map[int][]string{0: {"i already exists", "i Duplicate field"}, 2: nil} {
		m := newMove(t, Address{})
		target := m.node.target("live")
		defer target.Close()
		target.sourceRanges = ranges
		create, alter := newCommand(0, "FT.CREATE", "i", "SCHEMA", "a", "TAG"), newCommand(0, "FT.ALTER", "i", "SCHEMA", "ADD", "b", "TAG")
		ctx := t.Context()
		if err := cmp.Or(target.Open(ctx), target.Begin(ctx, Hold, "start"), target.Apply(ctx, false, create, alter, create, alter), target.End(ctx)); err != nil {
			t.Fatal(err)
		}
		m.report = ReportOf([]*Target{target})
		m.reports(report...)
		m.hasIndexes("i 2 []")
	}
}

func TestIndexesOfSeveralPrimaries(t *testing.T) {
	var all Indexes
	var leftOut []string
	for _, name := range []string{"a", "b"} {
		m := newMove(t, Address{})
		m.ask("FT.CREATE same SCHEMA t TAG", "FT.ALIASADD both same", "FT.ALIASADD "+name+" same", "FT.CREATE differs SCHEMA "+name+" TAG")
		if err := all.AddFrom(t.Context(), m.dial(), func(_, name string) { leftOut = append(leftOut, name) }); err != nil {
			t.Fatal(err)
		}
	}
	if got := fmt.Sprint(len(all.list), all.find("same").Aliases, leftOut); got != "2 [both a b] [differs]" {
		t.Errorf("got %s", got)
	}
}

// An alias that only the second primary has arrives, even if that primary's copy ends first.
func TestAliasOfFasterPrimary(t *testing.T) {
	source, m, ctx := newMove(t, Address{}), newMove(t, Address{}), t.Context()
	shared, targets := new(sharedIndexes), []*Target{m.node.target("slow"), m.node.target("fast")}
	for i, change := range []string{"FT.CREATE i SCHEMA t TAG", "FT.ALIASADD a i"} {
		source.ask(change)
		indexes, _ := indexesAt(t, source.dial())
		f := follower{Live: &Live{Routes: Routes{Targets: targets[i : i+1]}, clusterIndexes: shared}}
		defer targets[i].Close()
		if err := cmp.Or(targets[i].Open(ctx), targets[i].Begin(ctx, Among, "start"), f.importIndex(ctx, indexes.find("i"))); err != nil {
			t.Fatal(err)
		}
	}
	if err := cmp.Or(targets[1].End(ctx), targets[0].End(ctx)); err != nil {
		t.Fatal(err)
	}
	m.hasIndexes("i 1 [a]")
}

func TestSetIndexes(t *testing.T) {
	source, m := newMove(t, Address{}), newMove(t, Address{})
	source.ask(bookIndexes...)
	source.ask("FT.CREATE same SCHEMA year NUMERIC", "FT.ALIASADD new same")
	m.ask(bookIndexes[3:]...)
	m.ask("FT.CREATE same SKIPINITIALSCAN SCHEMA year NUMERIC", "FT.ALIASADD old same", "FT.CREATE books SCHEMA t TAG", "FT.CREATE extra SCHEMA t TAG")
	const tuned = "FT.CREATE tuned INDEXALL ENABLE STOPWORDS 0 SCHEMA t TEXT PHONETIC dm:fr INDEXEMPTY INDEXMISSING " +
		"a VECTOR FLAT 10 TYPE INT8 DIM 1 DISTANCE_METRIC L2 INITIAL_CAP 5 BLOCK_SIZE 6 b VECTOR HNSW 10 TYPE FLOAT16 DIM 1 DISTANCE_METRIC L2 EF_RUNTIME 7 EPSILON 0.5"
	source.ask(tuned)
	want, leftOut := indexesAt(t, source.dial())
	target := m.node.target("scan")
	defer target.Close()
	if err := cmp.Or(target.Open(t.Context()), target.Begin(t.Context(), Among, "start"), target.SetIndexes(t.Context(), 0, want)); err != nil || leftOut != nil {
		t.Fatal(err, leftOut)
	}
	m.hasIndexes("books 6 [current]", "same 1 [new]", "tuned 3 []", "vectors 2 []")
	for _, name := range []string{"books", "tuned"} {
		if want, _, _ := strings.Cut(source.ask("FT.INFO "+name), "num_docs"); !strings.HasPrefix(m.ask("FT.INFO "+name), want) {
			t.Errorf("%s differs from %q", name, want)
		}
	}
	checkLibrary(t, m.query)
	if got := m.ask("FT.SEARCH same *"); got != "*1\r\n:0\r\n" {
		t.Errorf("an unchanged index was rebuilt: %q", got)
	}
}

func startRediSearch(t *testing.T, options ...string) *source {
	module := os.Getenv("ATOLL_REDISEARCH")
	if module == "" {
		t.Skip("ATOLL_REDISEARCH doesn't name the module")
	}
	return startSource(t, "--port", append(options, "--loadmodule", module)...)
}

func TestFromRediSearch(t *testing.T) {
	t.Parallel()
	s := startRediSearch(t)
	s.do(bookIndexes...)
	s.do("FT.CREATE brief TEMPORARY 9999 PREFIX 1 x SCHEMA t TEXT", "FT.CREATE old PREFIX 1 old: SCHEMA t TEXT", "FT.SYNUPDATE old g x y", "HSET old:1 t x")
	if _, leftOut := indexesAt(t, s.conn); !slices.Contains(leftOut, "old synonyms of a search index") {
		t.Errorf("a scan would leave out %q", leftOut)
	}
	m := newMove(t, s.addr)
	m.interrupt(1)
	s.do("FT.DROPINDEX old DD", "FT.DROPINDEX brief", "FT.CREATE new SCHEMA t TEXT", "FT.ALTER new SCHEMA ADD n NUMERIC",
		"FT.ALIASADD a books", "FT.ALIASUPDATE a new", "FT.ALIASADD b new", "FT.ALIASDEL b")
	m.finishes(0)
	m.reports("brief TEMPORARY", "old synonyms")
	m.hasIndexes("books 6 [current]", "new 2 [a]", "vectors 2 []")
	checkLibrary(t, m.query)
	checkSameBooks(t, s, m)
}

func checkSameBooks(t *testing.T, s *source, m *move) {
	t.Helper()
	theirs, _ := indexesAt(t, s.conn)
	ours, _ := indexesAt(t, m.dial())
	if a, b := theirs.find("books").Args(), ours.find("books").Args(); !slices.Equal(a, b) || len(a) < len(strings.Fields(bookIndexes[0])) {
		t.Errorf("RediSearch has\n%s\nand Atoll\n%s", a, b)
	}
}

func TestIntoRediSearch(t *testing.T) {
	t.Parallel()
	m, dir := newMove(t, Address{}), t.TempDir()
	var wide strings.Builder
	for i := range 100 {
		fmt.Fprintf(&wide, " f%d TEXT SORTABLE", i)
	}
	m.ask("FT.CREATE books SCHEMA n NUMERIC", "SWAPDB 0 1", "FT.CREATE wide SCHEMA"+wide.String(), "HSET last f99 word")
	m.ask(bookIndexes...)
	if err := os.WriteFile(filepath.Join(dir, "dump.rdb"), []byte(m.export()), 0o600); err != nil {
		t.Fatal(err)
	}
	s := startRediSearch(t, "--dir", dir)
	await(t, "the file", func() bool { return strings.Contains(s.do("INFO persistence"), "\nloading:0") })
	checkLibrary(t, func(args ...string) string {
		reply, err := s.conn.Do(t.Context(), args...)
		return fmt.Sprintf("%s %v", reply, err)
	})
	checkSameBooks(t, s, m)
	if got := s.do("FT.SEARCH wide @f99:word"); !strings.Contains(got, "last") {
		t.Errorf("the last of many fields finds %s", got)
	}
}

func TestFromRediSearchCluster(t *testing.T) {
	t.Parallel()
	low, high := startRediSearch(t, "--cluster-enabled", "yes"), startRediSearch(t, "--cluster-enabled", "yes")
	for _, s := range []*source{low, high} { // Without its coordinator, RediSearch takes an index's name for a key.
		s.do("CLUSTER ADDSLOTSRANGE 0 16383")
		await(t, "the slots", func() bool { return strings.Contains(s.do("CLUSTER INFO"), "cluster_state:ok") })
		s.do("FT.CREATE same{a} SCHEMA t TAG", "FT.CREATE brief TEMPORARY 9999 SCHEMA t TAG", "FT.CREATE differs SCHEMA "+s.port+" TAG", "CLUSTER FLUSHSLOTS")
	}
	meet(t, low, high)
	high.do("FT.CREATE high{a} SCHEMA t TAG")
	m := newMove(t, low.addr)
	m.interrupt(2)
	high.do("FT.ALTER same{a} SCHEMA ADD n NUMERIC")
	low.do("FT.CREATE low{b} SCHEMA t TAG")
	m.finishes(0)
	m.reports("differs conflicts", "brief TEMPORARY")
	m.hasIndexes("differs 1 []", "high{a} 1 []", "low{b} 1 []", "same{a} 2 []")
}
