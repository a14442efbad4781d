package speed

import (
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedStormDocs = flag.Int("speed.storm-docs", 100_000, "documents that the subtest queries searches")

const stormDimensions = 768

// createStormIndex creates an index of the keys that begin with doc:.
func createStormIndex(t *testing.T, p *cluster.Process, token string) {
	_, err := p.Do(t.Context(), token, "FT.CREATE", "docs", "PREFIX", 1, "doc:", "SCHEMA", "tag", "TAG", "n", "NUMERIC", "body", "TEXT",
		"v", "VECTOR", "FLAT", 6, "TYPE", "FLOAT32", "DIM", stormDimensions, "DISTANCE_METRIC", "L2")
	cluster.Must(t, err)
}

// testSpeedUnindexed measures what search costs the commands that no index concerns: in a namespace without an index, and in one whose
// index covers other keys. Commit 14340767 is the last without search:
//
//	mkdir /tmp/no-search && git archive 14340767 | tar -x -C /tmp/no-search && go build -C /tmp/no-search -o atoll ./cmd/atoll
//	go test ./integration/speed -run 'TestSpeed$/^unindexed$' -speed -speed.run 1s -speed.beside /tmp/no-search/atoll -v
func testSpeedUnindexed(t *testing.T) {
	if *speedBeside == "" {
		t.Skip("needs -speed.beside")
	}
	for i, name := range []string{"no index", "an index of other keys"} {
		t.Run(name, func(t *testing.T) {
			this, other := cluster.StartServer(t), cluster.NewProcess(t, "server")
			other.Program = *speedBeside
			other.Restart()
			token := this.CreateNamespace("acme")
			if i > 0 {
				createStormIndex(t, this, token)
			}
			compareCommands(t, this, other, token, other.CreateNamespace("acme"), name+", the other build", "commands/s at least 0.98")
		})
	}
}

func stormVector(random *rand.Rand) string {
	var b []byte
	for range stormDimensions {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(random.Float32()))
	}
	return string(b)
}

// queryStorms returns storms of queries that each read a large part of the index. Their replies have a fixed size.
func queryStorms() []storm {
	of := func(name, reply string, words ...string) storm {
		return storm{"8 connections, " + name, 8, []byte(respOf(append(words, "TIMEOUT", "0", "DIALECT", "2")...)), len(reply)}
	}
	const none = "*1\r\n:0\r\n"
	return []storm{
		{name: "none"},
		of("a phrase of two words that all documents have", none, "FT.SEARCH", "docs", `"second first"`),
		of("a range and 100 tags over all documents", none, "FT.SEARCH", "docs", "@n:[0 +inf] -@tag:{tag*}"),
		of("the 10 nearest of all vectors", "*2\r\n:10\r\n$11\r\ndoc:0000000\r\n", "FT.SEARCH", "docs", "*=>[KNN 10 @v $p]", "NOCONTENT", "LIMIT", "0", "1",
			"PARAMS", "2", "p", stormVector(rand.New(rand.NewPCG(1, 1)))),
		of("an aggregation that loads all documents", "*2\r\n:1\r\n*2\r\n$1\r\nc\r\n$3\r\n100\r\n", "FT.AGGREGATE", "docs", "*", "LOAD", "1", "@tag",
			"GROUPBY", "0", "REDUCE", "COUNT_DISTINCT", "1", "@tag", "AS", "c"),
	}
}

// testSpeedBesideQueries measures one namespace's latency while another sends heavy queries, by the method of measureFair.
//
//	go test ./integration/speed -run 'TestSpeed$/^neighbours$' -speed -speed.run 1s -v
func testSpeedBesideQueries(t *testing.T) {
	var p *cluster.Process
	onProcessor(t, 0, func() { p = cluster.StartServer(t) })
	loud, quiet := fairTarget{p.RESPAddr, p.CreateNamespace("loud")}, fairTarget{p.RESPAddr, p.CreateNamespace("quiet")}
	createStormIndex(t, p, loud.token)
	random, load := rand.New(rand.NewPCG(1, 2)), p.Redis(loud.token).Pipeline()
	for i := range *speedStormDocs {
		load.HSet(t.Context(), fmt.Sprintf("doc:%07d", i), "tag", fmt.Sprint("tag", i%100), "n", i, "body", fmt.Sprint("first second w", i), "v", stormVector(random))
		if load.Len() == 100 || i == *speedStormDocs-1 {
			_, err := load.Exec(t.Context())
			cluster.Must(t, err)
		}
	}
	w := table(t, "queries of another namespace\tqueries/s\tp50 of SET, us\tp99, us\ttarget")
	for i, s := range queryStorms() {
		s.checkReplySize(t, loud)
		got := s.weather(t, len(storms())+i, loud, quiet)
		fmt.Fprintf(w, "%s\t%.0f\t%.0f\t%.0f\tp99 below 2000\n", s.name, got.rate, got.p50, got.p99)
	}
}

// checkReplySize fails the test unless the storm's clients will read exactly the replies that they get.
func (s *storm) checkReplySize(t *testing.T, to fairTarget) {
	c, err := net.Dial("tcp", to.addr)
	cluster.Must(t, err)
	defer c.Close()
	_, err = io.WriteString(c, respOf("AUTH", to.token)+string(s.send)+respOf("QUIT"))
	cluster.Must(t, err)
	if got, err := io.ReadAll(c); err != nil || len(got) != s.reply+2*len("+OK\r\n") {
		t.Fatalf("%s: the replies are %q: %v", s.name, got, err)
	}
}
