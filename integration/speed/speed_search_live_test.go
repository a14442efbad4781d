package speed

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const (
	liveDocuments = 100
	pastDocuments = 100_000
	liveIndex     = "FT.CREATE i SCHEMA n NUMERIC SORTABLE tag TAG text TEXT place GEO v VECTOR FLAT 6 TYPE UINT8 DIM 7 DISTANCE_METRIC L2"
)

func liveDocument(key, value int) []string {
	return strings.Fields(fmt.Sprintf("HSET %d n %[2]d tag tag%[2]d text word%[2]d,common place 10.%07[2]d,50 v %07[2]d", key, value))
}

// testSpeedLiveData times queries on 100 documents, before and after 100,000 others have come and gone. A write precedes each query,
// so that no cached result applies.
func testSpeedLiveData(t *testing.T) {
	queries := []string{
		"*|SORTBY|n", "*|SORTBY|n|DESC", "*", "@n:[-inf +inf]", "common", "word*", "*ord*", "@tag:{tag*}", "@place:[10.5 50 100 km]", "*=>[KNN 3 @v $v]",
	}
	random := func() int { return rand.IntN(10_000_000) }
	removedBy := func(format string) func(int) []string {
		return func(i int) []string {
			if i < pastDocuments {
				return liveDocument(liveDocuments+i, random())
			}
			return strings.Fields(fmt.Sprintf(format, liveDocuments+i-pastDocuments))
		}
	}
	w := table(t, "past writes\tquery\tµs before\tµs after\tratio (goal: 3)\tthe first query afterwards")
	for _, past := range []struct {
		name     string
		commands int
		command  func(i int) []string
	}{
		{"random updates", pastDocuments, func(i int) []string { return liveDocument(i%liveDocuments, random()) }},
		{"rising updates", pastDocuments, func(i int) []string { return liveDocument(i%liveDocuments, i) }},
		{"deletions", 2 * pastDocuments, removedBy("DEL %d")},
		{"expiry", 2 * pastDocuments, removedBy("PEXPIRE %d 1")},
	} {
		p := cluster.StartServer(t)
		c := dialTenant(t, p, p.CreateNamespace("tenant"))
		server := queryServer{{RawClient: c}}
		mustDo(t, c, liveIndex)
		server.pipeline(t, liveDocuments, func(i int) []string { return liveDocument(i, random()) })
		measure := func(query string) (times []float64) {
			for i := range 200 {
				expectReply(t, c, liveDocument(i%3, random())...)
				began := time.Now()
				expectReply(t, c, strings.Split("FT.SEARCH|i|"+query+"|NOCONTENT|PARAMS|2|v|5555555|DIALECT|2", "|")...)
				times = append(times, float64(time.Since(began).Microseconds()))
			}
			return times
		}
		var before []float64
		for _, query := range queries {
			before = append(before, median(measure(query)))
		}
		server.pipeline(t, past.commands, past.command)
		awaitIdle(t, p.PID())
		for i, query := range queries {
			times := measure(query)
			first := times[0]
			after := median(times)
			fmt.Fprintf(w, "%s\t%s\t%.0f\t%.0f\t%.1f\t%.0f\n", past.name, query, before[i], after, after/before[i], first)
		}
		p.Kill()
	}
}

// testSpeedLargeIndex runs commands on 500,000 documents, for which a node of 512 MiB can't hold everything at once.
func testSpeedLargeIndex(t *testing.T) {
	const documents = 500_000
	p := cluster.StartServer(t, "--memory", "512MiB")
	c := dialTenant(t, p, p.CreateNamespace("tenant"))
	mustDo(t, c, "FT.CREATE i SCHEMA user TAG n NUMERIC ref TEXT")
	queryServer{{RawClient: c}}.pipeline(t, documents, func(i int) []string {
		n := strconv.Itoa(i)
		return []string{"HSET", "order:" + n, "user", fmt.Sprint("user", i%(documents/2)), "n", n, "ref", "INV" + n}
	})
	awaitIdle(t, p.PID())
	w := table(t, "command\ttime\tresident MiB")
	for _, step := range []struct{ command, want string }{
		{"FT.AGGREGATE i * GROUPBY 1 @user REDUCE COUNT 0 REDUCE AVG 1 @n REDUCE SUM 1 @n AS sum SORTBY 2 @sum DESC MAX 10", "250000"},
		{"FT.SEARCH i @ref:INV* FILTER n 7 7", "1"},
		{"FT.SEARCH i @ref:INV1*", "111111"},
		{"FT.DROPINDEX i DD", "OK"},
		{"DBSIZE", "0"},
	} {
		began := time.Now()
		if reply, err := c.Do(strings.Fields(step.command)...); err != nil || reply[0] != step.want {
			t.Errorf("%s: %.200q, %v", step.command, reply, err)
		}
		fmt.Fprintf(w, "%.40s\t%v\t%.0f\n", step.command, time.Since(began).Round(time.Millisecond), residentMiB(t, p))
	}
}
