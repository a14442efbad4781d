package blackbox

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/query"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/searchtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// backlog is a kind of expired data that the sweeper hasn't deleted.
type backlog struct {
	name, prefix string
	json         bool
	expire       string // The command, without its key.
	keysRemain   bool
}

var backlogs = []backlog{
	{name: "hashes", prefix: "doc:", expire: "PEXPIRE 5"},
	{name: "JSON", prefix: "doc:", expire: "PEXPIRE 5", json: true},
	{name: "other keys", prefix: "other:", expire: "PEXPIRE 5"},
	{name: "all fields", prefix: "doc:", expire: "HPEXPIRE 5 FIELDS 6 text tag n at v rest"},
	{name: "some fields", prefix: "doc:", expire: "HPEXPIRE 5 FIELDS 5 text tag n at v", keysRemain: true},
}

// These queries match only doc:0, and their most selective condition holds for no expired document.
var selectiveQueries = []string{
	"needle", "need*", `"common needle"`, "needle | absent", "common needle", "@tag:{needle}", "@tag:{common} needle", "@n:[0 0]",
	"@at:[0 0 1 km]", "needle @n:[0 +inf]", "needle -absent", "(@tag:{needle})=>[KNN 1 @v $v]",
}

// These queries match only doc:0 too, but have to pass the rows of expired documents.
var broadQueries = []string{
	"common", "word*", "*edle", "%neadle%", "w'w?rd*'", "@tag:{common}", "@tag:{word*}", "@n:[0 +inf]", "@at:[0 0 500 km]",
	"*=>[KNN 3 @v $v]", "*=>[KNN 3 @graph $v]", "@v:[VECTOR_RANGE 1e12 $v]", "-ismissing(@tag)", "*",
}

func blobOf(x int) string {
	return string(binary.LittleEndian.AppendUint32(make([]byte, 4), math.Float32bits(float32(x))))
}

func (b backlog) write(key, word string, i int) []string {
	text, at := fmt.Sprintf("common %s word%d", word, i), fmt.Sprintf("%d,0", min(i, 1))
	tags := strings.ReplaceAll(text, " ", ",")
	if b.json {
		return []string{"JSON.SET", key, "$", fmt.Sprintf(`{"text":%q,"tag":%q,"n":%d,"at":%q,"v":[0,%d]}`, text, tags, i, at, i)}
	}
	return []string{"HSET", key, "text", text, "tag", tags, "n", fmt.Sprint(i), "at", at, "v", blobOf(i), "rest", "x"}
}

// withDefaultCache gives a store the block cache of a real node, from which the search caches borrow.
func (n *node) withDefaultCache(o *store.Options) {
	o.BlockCache = pebble.NewCache(256 << 20)
	o.RetainBytes = 1 << 30
	n.t.Cleanup(o.BlockCache.Unref)
}

// newBacklog returns a node with doc:0, and with further documents that expire in 5 ms. Its sweeper is paused.
func newBacklog(t testing.TB, b backlog, expiring int) *node {
	n := newNode(t, 0)
	n.restartWith(n.withDefaultCache)
	create := "FT.CREATE i ON JSON PREFIX 1 doc: SCHEMA $.text AS text TEXT $.tag AS tag TAG SEPARATOR , INDEXMISSING $.n AS n NUMERIC $.at AS at GEO " +
		"$.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 $.v AS graph VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
	if !b.json {
		create = strings.NewReplacer("JSON", "HASH", "$.", "").Replace(create)
	}
	n.expect(create, "OK")
	for i := range expiring {
		key := fmt.Sprint(b.prefix, i+1)
		n.Must(b.write(key, "hay", i+1)...)
		n.Must(slices.Insert(strings.Fields(b.expire), 1, key)...)
	}
	n.Must(b.write("doc:0", "needle", 0)...)
	n.paused.Store(true)
	n.restartWith(n.withDefaultCache) // This ends a running step of the index job, whose commit would keep a query from caching its lists.
	return n
}

// matchesOne reports whether a query finds only doc:0 without looking at other live documents.
func (b backlog) matchesOne(text string) bool {
	return !b.keysRemain || text != "*" && text != "-ismissing(@tag)"
}

// queryForm is a way in which commands evaluate a query.
type queryForm int

const (
	asSearch queryForm = iota
	asAggregation
	withScores
)

// work returns the steps that a query takes, and describes its result.
func (n *node) work(s *store.Store, text string, form queryForm) (steps int, result string) {
	defer s.Enter().Leave()
	var tx store.Tx
	s.Namespace(commandtest.DefaultID).Begin(&tx, store.TxOptions{})
	defer tx.End()
	meter := new(search.Meter)
	db := index.Open(&tx, tx.DB(0), meter)
	r := db.Read(db.Find("i"))
	q, err := query.Parse(text, r.Def, query.Options{Meter: meter, Dialect: 2, Params: map[string][]byte{"v": []byte(blobOf(0))}})
	n.must(err)
	o := match.Options{ExpansionsMax: math.MaxInt, Scores: form == withScores}
	if form == asAggregation {
		for _, record := range r.Records(match.Run(r, q, o).Docs) {
			result += fmt.Sprint(string(record.Key), r.Load(record.Key) != nil)
		}
		return meter.Steps(), result
	}
	total, hits := match.Top(r, q, o, match.Page{Limit: 10})
	for _, hit := range hits {
		result += fmt.Sprint(total, string(hit.Key), hit.Score, r.Load(hit.Key) != nil)
	}
	return meter.Steps(), result
}

// expectSameWork compares a query on a store with the same query on n, which has no expired data.
func (n *node) expectSameWork(s *store.Store, text string, form queryForm) {
	n.t.Helper()
	n.work(n.bench.Node.Data, text, form)
	base, want := n.work(n.bench.Node.Data, text, form)
	if steps, got := n.work(s, text, form); steps > 3*base || got != want || got == "" {
		n.t.Errorf("%s in form %d: got %.100q in %d steps, and without expired data %q in %d", text, form, got, steps, want, base)
	}
}

func TestExpiredDataAddsLittleWork(t *testing.T) {
	t.Parallel()
	for _, b := range backlogs {
		t.Run(b.name, func(t *testing.T) {
			clean, n := newBacklog(t, b, 0), newBacklog(t, b, sizetest.Pick(t, 1200, 30_000))
			o := n.options(vfs.NewMem())
			n.withDefaultCache(&o)
			primary, replica := n.bench.Node.Data, storetest.OpenReplica(t, o)
			storetest.Replicate(t, primary, replica, primary.Applied().Index)
			for _, text := range selectiveQueries { // This caches their lists.
				n.work(primary, text, asSearch)
				n.work(replica, text, asSearch)
			}
			n.nowMS.Add(10)
			for _, s := range []*store.Store{primary, replica} {
				for _, text := range selectiveQueries { // Even the first query after the expiry is fast.
					clean.expectSameWork(s, text, asSearch)
					clean.expectSameWork(s, text, asAggregation)
				}
				for _, text := range slices.Concat(broadQueries, selectiveQueries) {
					for _, form := range []queryForm{asSearch, asAggregation, withScores} {
						if !b.matchesOne(text) || b.keysRemain && form == withScores {
							continue
						}
						for range 2 {
							n.work(s, text, form)
							n.nowMS.Add(1)
						}
						clean.expectSameWork(s, text, form)
					}
				}
			}
		})
	}
}

// A search for a rare word needs no cache, and doesn't patch the set that another query has cached.
func TestRareWordIgnoresBacklog(t *testing.T) {
	t.Parallel()
	for _, b := range []backlog{backlogs[0], backlogs[4]} {
		clean, n := newBacklog(t, b, 0), newBacklog(t, b, 4000)
		s := n.bench.Node.Data
		n.expect("HPEXPIRE doc:9 15 FIELDS 1 rest", "1")
		n.nowMS.Add(10)
		base, want := clean.work(clean.bench.Node.Data, "needle", asSearch)
		if steps, got := n.work(s, "needle", asSearch); steps > 3*base || got != want {
			t.Errorf("%s: the first query returns %q in %d steps, and without expired data %q in %d", b.name, got, steps, want, base)
		}
		n.work(s, "needle", withScores)
		n.nowMS.Add(10)
		clean.expectSameWork(s, "needle", asSearch)
		n.work(s, "needle", withScores)
		n.Must(b.write("doc:7", "hay", 7)...)
		clean.expectSameWork(s, "needle", asSearch)
	}
}

// A query that needs all expired documents reads only those that have changed since the last one.
func TestExpiredDocumentsAreReadOnce(t *testing.T) {
	t.Parallel()
	n := newBacklog(t, backlogs[0], 1200)
	n.nowMS.Add(10)
	first, _ := n.work(n.bench.Node.Data, "needle", withScores)
	for _, c := range []struct {
		write []string
		count string
	}{
		{[]string{"SET", "other", "x", "PX", "1"}, "1"},
		{[]string{"HSET", "doc:new", "n", "1"}, "2"},
		{[]string{"PEXPIRE", "doc:new", "1"}, "1"},
		{backlogs[0].write("doc:7", "hay", 7), "2"}, // No row of the index changes.
		{[]string{"DEL", "doc:7", "doc:8"}, "1"},
	} {
		n.Must(c.write...)
		n.nowMS.Add(2)
		if steps, _ := n.work(n.bench.Node.Data, "needle", withScores); steps > first/20 {
			t.Errorf("after %q, the query takes %d steps, and the first took %d", c.write, steps, first)
		}
		n.expect("FT.SEARCH i * LIMIT 0 0", c.count)
		n.expect("FT.SEARCH i @n>=0 LIMIT 0 0 DIALECT 2", c.count)
	}
}

// The cached set must not retain the effects of a transaction that is never committed.
func TestExpiredDocumentsAfterDiscardedWrite(t *testing.T) {
	t.Parallel()
	n := newBacklog(t, backlogs[0], 100)
	n.nowMS.Add(10)
	s := n.bench.Node.Data
	in := s.Enter()
	var tx store.Tx
	s.Namespace(commandtest.DefaultID).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	tx.Put(tx.DB(0), []byte("doc:7"), store.Row{Type: store.TypeString})
	db := index.Open(&tx, tx.DB(0), new(search.Meter))
	db.Read(db.Find("i")).All()
	tx.End()
	in.Leave()
	n.expect("FT.SEARCH i * NOCONTENT", "1 doc:0")
	n.expect("FT.SEARCH i common NOCONTENT", "1 doc:0")
}

func TestExpiredDocumentsFollowTheirDatabase(t *testing.T) {
	t.Parallel()
	n := newBacklog(t, backlogs[0], 400)
	n.nowMS.Add(10)
	n.expect("FT.SEARCH i * NOCONTENT", "1 doc:0")
	n.expect("SWAPDB 0 1", "OK")
	n.expect("SELECT 1", "OK")
	n.Must(backlogs[0].write("doc:7", "hay", 7)...)
	n.expect("FT.SEARCH i * LIMIT 0 0", "2")
	n.expect("SWAPDB 0 1", "OK")
	n.expect("SELECT 0", "OK")
	n.expect("FLUSHDB", "OK")
	n.expect("FT.CREATE i SCHEMA text TEXT", "OK")
	n.Must(backlogs[0].write("doc:8", "hay", 8)...)
	n.expect("FT.SEARCH i * NOCONTENT", "1 doc:8")
}

// A hash is in the expiry index only under its earliest time.
func TestLaterExpiriesOfOneHash(t *testing.T) {
	t.Parallel()
	n := newBacklog(t, backlogs[0], 100)
	for i, padding := range []int{1, 70_000} {
		key := fmt.Sprint("doc:steps", i)
		n.Must("HSET", key, "n", "1", "tag", "common", "rest", strings.Repeat("x", padding))
		n.expect("HPEXPIRE "+key+" 15 FIELDS 1 n", "1")
		n.expect("HPEXPIRE "+key+" 25 FIELDS 1 tag", "1")
	}
	n.expect("PEXPIRE doc:steps0 35", "1")
	n.expect("HPEXPIRE doc:steps1 35 FIELDS 1 rest", "1")
	start := n.nowMS.Load()
	for _, ms := range []int64{10, 20, 30, 40, 30, 20, 10, 40} { // The clock may be set back.
		n.nowMS.Store(start + ms)
		for text, expiry := range map[string]int64{"@n>=0": 15, "@tag:{common}": 25, "*": 35} {
			want := "3"
			if ms > expiry {
				want = "1"
			}
			n.expect("FT.SEARCH i "+text+" LIMIT 0 0 DIALECT 2", want)
		}
	}
}

// The fast path for few matches must consider the documents that match only because a field has expired.
func TestExpiredFieldMakesAMatch(t *testing.T) {
	t.Parallel()
	n := newBacklog(t, backlogs[2], 100)
	n.Must(backlogs[0].write("doc:1", "pin", 1)...)
	n.Must(backlogs[0].write("doc:2", "pin", 2)...)
	n.Must(backlogs[0].write("doc:3", "pin", 3)...)
	n.expect("PEXPIRE doc:1 5", "1")
	n.expect("HPEXPIRE doc:2 5 FIELDS 2 tag v", "1 1")
	n.nowMS.Add(10)
	for _, c := range [][2]string{
		{"word1", ""}, {"@tag:{pin}", "doc:3"}, {"pin -@tag:{pin}", "doc:2"}, {"pin ismissing(@tag)", "doc:2"}, {"pin -ismissing(@tag)", "doc:3"},
		{"pin=>[KNN 1 @v $v]", "doc:3"}, // This caches the whole set, so it comes last.
	} {
		if got := n.keysOf("i", c[0], "PARAMS", "2", "v", blobOf(0), "DIALECT", "2"); got != c[1] {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}
}

// TestBacklogMatchesScan makes random writes and queries while most documents have expired.
func TestBacklogMatchesScan(t *testing.T) {
	t.Parallel()
	for _, keys := range []int{60, 600} { // The queries of the small index have few enough matches to check them singly.
		n := newNode(t, keys)
		n.CreateIndexes()
		for range 2 * keys {
			n.Do(n.NewDocument()...)
		}
		n.paused.Store(true)
		for range 3 * keys {
			n.Do(n.ExpiringWrite()...)
		}
		for range sizetest.Pick(t, 6, 300) {
			n.nowMS.Add(n.Rand.Int64N(searchtest.ShortTTL))
			n.Check(20)
			n.CheckTransaction([][]string{n.NewDocument(), n.Write(), n.Write()})
			for range n.Rand.IntN(12) {
				n.Do(n.Write()...)
				n.Do(n.ExpiringWrite()...)
			}
		}
	}
}

// BenchmarkExpiredData reports how many times as long a search with one match takes beside 30,000 expired documents.
func BenchmarkExpiredData(b *testing.B) {
	for _, kind := range backlogs {
		b.Run(kind.name, func(b *testing.B) {
			clean, n := newBacklog(b, kind, 0), newBacklog(b, kind, 30_000)
			n.nowMS.Add(10)
			for _, text := range slices.Concat(selectiveQueries, broadQueries) {
				if kind.matchesOne(text) {
					b.Run(text, func(b *testing.B) { compareTimes(b, text, clean, n) })
				}
			}
		})
	}
}

func compareTimes(b *testing.B, text string, clean, expired *node) {
	var times [2][]time.Duration
	for b.Loop() {
		for i, n := range []*node{clean, expired} {
			n.nowMS.Add(1)
			began := time.Now()
			n.Must("FT.SEARCH", "i", text, "PARAMS", "2", "v", blobOf(0), "DIALECT", "2")
			times[i] = append(times[i], time.Since(began))
		}
	}
	median := func(list []time.Duration) float64 {
		slices.Sort(list)
		return float64(list[len(list)/2])
	}
	b.ReportMetric(float64(times[1][0]), "first-ns")
	b.ReportMetric(median(times[1]), "ns/op")
	b.ReportMetric(median(times[1])/median(times[0]), "ratio")
}

// BenchmarkSearchDuringSweep is like BenchmarkExpiredData, but the keys are being deleted meanwhile. Run it with -benchtime 1000x.
func BenchmarkSearchDuringSweep(b *testing.B) {
	for _, text := range []string{"needle", "common"} {
		b.Run(text, func(b *testing.B) {
			clean, n := newBacklog(b, backlogs[0], 0), newBacklog(b, backlogs[0], 30_000)
			clean.restartWith(clean.withDefaultCache) // The sweep soon flushes doc:0 from the write buffer of n too.
			n.nowMS.Add(10)
			n.paused.Store(false)
			n.await("the sweeper", func() bool { return n.bench.Node.Data.Usage(commandtest.DefaultID).Keys < 25_000 })
			compareTimes(b, text, clean, n)
			b.ReportMetric(float64(n.bench.Node.Data.Usage(commandtest.DefaultID).Keys), "keys-left")
		})
	}
}
