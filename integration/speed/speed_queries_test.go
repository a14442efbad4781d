package speed

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedDocuments = flag.Int("speed.documents", 100_000, "documents in the index of the subtest queries")

const (
	queryConnections = 4
	queryVocabulary  = 30_000
	queriesPerWrite  = 10
)

// queryWorkload is a kind of FT.SEARCH.
type queryWorkload struct {
	name    string
	query   func(r *rand.Rand) string
	options string
	text    bool // It needs a TEXT field, which Kvrocks doesn't have.
	warmUp  int  // The queries after which nearly all of its values have been read, if these are many.
}

func (w queryWorkload) command(r *rand.Rand) []string {
	return append([]string{"FT.SEARCH", "i", w.query(r)}, strings.Fields(w.options+" LIMIT 0 10")...)
}

func queryWorkloads() []queryWorkload {
	type part = func(*rand.Rand) string
	tag := func(field string, values int) part {
		return func(r *rand.Rand) string { return fmt.Sprintf("@%s:{v%d}", field, r.IntN(values)) }
	}
	price := func(width int) part {
		return func(r *rand.Rand) string {
			low := r.IntN(100_000 - width)
			return fmt.Sprintf("@price:[%d %d]", low, low+width)
		}
	}
	word := func(from, to int) part {
		return func(r *rand.Rand) string { return vocabularyWord(from + r.IntN(to-from)) }
	}
	pair := func(format string, a, b part) part {
		return func(r *rand.Rand) string { return fmt.Sprintf(format, a(r), b(r)) }
	}
	rare, common, all := word(5000, 10_000), word(10, 60), func(*rand.Rand) string { return "*" }
	return []queryWorkload{
		{name: "all", query: all},
		{name: "all, sorted", query: all, options: "SORTBY price"},
		{name: "all, descending", query: all, options: "SORTBY price DESC"},
		{name: "rare tag", query: tag("user", 5000), warmUp: 15_000},
		{name: "common tag", query: tag("category", 10)},
		{name: "two tags", query: pair("%s %s", tag("category", 10), tag("brand", 100))},
		{name: "tag, sorted", query: tag("brand", 100), options: "SORTBY price DESC"},
		{name: "narrow range", query: price(100)},
		{name: "wide range", query: price(10_000)},
		{name: "tag and range", query: pair("%s %s", tag("brand", 100), price(10_000))},
		{name: "rare word", query: rare, text: true, warmUp: 15_000},
		{name: "common word", query: common, text: true},
		{name: "rare and common word", query: pair("%s %s", rare, common), text: true},
		{name: "two common words", query: pair("%s %s", common, common), text: true},
		{name: "either word", query: pair("%s|%s", common, common), text: true},
		{name: "phrase", query: pair(`"%s %s"`, common, common), text: true},
		{name: "prefix", query: func(r *rand.Rand) string { return rare(r)[:4] + "*" }, text: true, warmUp: 7500},
		{name: "word, sorted", query: common, options: "SORTBY price", text: true},
	}
}

// vocabularyWord returns a word of three syllables. Twelve words share their first two.
func vocabularyWord(rank int) string {
	var word []byte
	for range 3 {
		word, rank = append(word, "bdgklmnprt"[rank%10], "aouei"[rank/10%5]), rank/50
	}
	return string(word)
}

func queryDocument(r *rand.Rand, number int) []string {
	ranks, words := rand.NewZipf(r, 1.01, 2, queryVocabulary-1), make([]string, 10+r.IntN(40))
	for i := range words {
		words[i] = vocabularyWord(int(ranks.Uint64()))
	}
	return []string{
		"HSET", fmt.Sprint("doc:", number), "user", fmt.Sprint("v", r.IntN(5000)), "brand", fmt.Sprint("v", r.IntN(100)),
		"category", fmt.Sprint("v", r.IntN(10)), "price", strconv.Itoa(r.IntN(100_000)), "body", strings.Join(words, " "),
	}
}

// testSpeedQueries compares FT.SEARCH with the RediSearch that ATOLL_REDISEARCH names, and with Kvrocks if ATOLL_KVROCKS is set.
//
// A hash has tags with 10, 100 and 5,000 values, a number, and about 30 words with a Zipf distribution. Four connections send queries
// with random values, and get the first ten documents. In the second half, each connection also replaces a random document after
// every ten queries, and the figures include these writes. The rates are queries per second of the server's processor time, because
// RediSearch uses one thread and the others use several.
func testSpeedQueries(t *testing.T) {
	const fields = "user TAG brand TAG category TAG price NUMERIC"
	var peer queryServer
	if *speedBeside == "" {
		peer = loadQueryServer(t, cluster.StartRediSearch(t), "", fields+" SORTABLE body TEXT")
	} else {
		other := cluster.NewProcess(t, "server")
		other.Program = *speedBeside
		other.Restart()
		peer = loadQueryServer(t, other.RESPAddr, strconv.Itoa(other.PID()), fields+" SORTABLE body TEXT")
	}
	p := cluster.StartServer(t)
	atoll := loadQueryServer(t, p.RESPAddr, strconv.Itoa(p.PID()), fields+" SORTABLE body TEXT")
	awaitIdle(t, p.PID())
	var kvrocks queryServer
	if os.Getenv("ATOLL_KVROCKS") != "" {
		o := kvrockstest.Options{Config: map[string]string{"rocksdb.block_cache_size": "1024"}}
		kvrocks = loadQueryServer(t, kvrockstest.StartReal(t, o).Addr(), "", fields)
	}
	w := table(t, "query\twrites\tatoll/s\tpeer/s\tratio (least-most)\ttarget\tkvrocks/s")
	for _, writes := range []bool{false, true} {
		for _, load := range queryWorkloads() {
			t.Run(load.name, func(t *testing.T) {
				atoll.warm(t, load)
				var ours, theirs, ratios []float64
				for range *speedRounds {
					a, b := atoll.rate(t, load, writes), peer.rate(t, load, writes)
					ours, theirs, ratios = append(ours, a), append(theirs, b), append(ratios, a/b)
				}
				third := "-"
				if kvrocks != nil && !load.text {
					kvrocks.warm(t, load)
					third = fmt.Sprintf("%.0f", kvrocks.rate(t, load, writes))
				}
				fmt.Fprintf(w, "%s\t%t\t%.0f\t%.0f\t%s\tat least 0.50\t%s\n", load.name, writes, median(ours), median(theirs), spread(ratios), third)
			})
		}
	}
}

// queryServer is the connections to a server with the index.
type queryServer []meteredServer

// loadQueryServer indexes the documents. If pid is empty, it asks the server for it.
func loadQueryServer(t *testing.T, addr, pid, fields string) (s queryServer) {
	for range queryConnections {
		conn, err := cluster.DialRaw(addr)
		cluster.Must(t, err)
		t.Cleanup(conn.Close)
		if pid == "" {
			info, err := conn.Do("INFO", "server")
			cluster.Must(t, err)
			_, rest, _ := strings.Cut(info[0], "process_id:")
			pid = strings.Fields(rest)[0]
		}
		s = append(s, meteredServer{conn, pid})
	}
	expectReply(t, s[0].RawClient, strings.Fields("FT.CREATE i ON HASH PREFIX 1 doc: SCHEMA "+fields)...)
	r := rand.New(rand.NewPCG(1, 1))
	s.pipeline(t, *speedDocuments, func(i int) []string { return queryDocument(r, i) })
	return s
}

func (s queryServer) pipeline(t *testing.T, n int, command func(i int) []string) {
	const window = 200
	for first := 0; first < n; first += window {
		for i := first; i < min(n, first+window); i++ {
			cluster.Must(t, s[0].Send(command(i)...))
		}
		for range min(window, n-first) {
			if reply, err := s[0].Reply(); err != nil || strings.HasPrefix(reply[0], "-") {
				t.Fatalf("%q, %v", reply, err)
			}
		}
	}
}

// warm fills the server's caches.
func (s queryServer) warm(t *testing.T, load queryWorkload) {
	r := rand.New(rand.NewPCG(2, 2))
	s.pipeline(t, cmp.Or(load.warmUp, 100), func(int) []string { return load.command(r) })
}

// rate returns the number of queries per second of the server's processor time.
func (s queryServer) rate(t *testing.T, load queryWorkload, writes bool) float64 {
	var queries atomic.Int64
	var clients sync.WaitGroup
	var done atomic.Bool
	before := s[0].processorSeconds(t)
	for _, conn := range s {
		do := func(args []string) {
			if reply, err := conn.Do(args...); err != nil || strings.HasPrefix(reply[0], "-") {
				t.Errorf("%q: %q, %v", args, reply, err)
			}
		}
		clients.Go(func() {
			for r := rand.New(rand.NewPCG(rand.Uint64(), 0)); !done.Load() && !t.Failed(); {
				do(load.command(r))
				if queries.Add(1)%queriesPerWrite == 0 && writes {
					do(queryDocument(r, r.IntN(*speedDocuments)))
				}
			}
		})
	}
	for s[0].processorSeconds(t)-before < speedRun.Seconds() && !t.Failed() {
		time.Sleep(50 * time.Millisecond)
	}
	done.Store(true)
	clients.Wait()
	return float64(queries.Load()) / (s[0].processorSeconds(t) - before)
}
