package speed

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/cmd/atoll/loadgen"
	"github.com/atolldb/atoll/integration/internal/cluster"
)

// wholeKeys is the number of values of each kind in testSpeedWhole. It is prime, so that the choice of a value says nothing about the element.
const wholeKeys = 199

// wholeLoad is a step in the syntax of loadgen.Template, in which "@" is the number of a random value.
type wholeLoad struct {
	name, step string
	pipeline   int
}

// elements repeats the arguments of one element for the numbers from 0 to n-1, which replace "#". "$" is a scattered score.
func elements(n int, element string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(" " + strings.NewReplacer("#", strconv.Itoa(i), "$", strconv.Itoa(i*7919%10007)).Replace(element))
	}
	return b.String()
}

func wholeLoads() []wholeLoad {
	const tmp = "whole:tmp:<own>"
	loads := []wholeLoad{
		{"ZADD of 500, RENAME", "ZADD " + tmp + elements(500, "$ member:#") + " | RENAME " + tmp + " whole:ranking:@", 1},
		{"HSET of 300, EXPIRE, RENAME", "HSET " + tmp + elements(300, "field:# value:<count>") + "; EXPIRE " + tmp + " 600; RENAME " + tmp + " whole:cached:@", 1},
		{"DEL, SADD of 2,000", "DEL " + tmp + " | SADD " + tmp + elements(2000, "#"), 1},
		{"DEL, RPUSH of 1,000", "DEL " + tmp + " | RPUSH " + tmp + elements(1000, "element:#"), 1},
		{"COPY, one edit", "COPY whole:zset:@ " + tmp + " REPLACE | ZINCRBY " + tmp + " 1 m<random:1000>", 1},
		{"edit, RENAME, edit, RENAME", "COPY whole:hash:@ " + tmp + " | HSET " + tmp + " m1 <count> | RENAME " + tmp + " " + tmp + ":b | HSET " + tmp + ":b m2 <count> | RENAME " + tmp + ":b " + tmp, 1},
		{"COPY, draining pops", "COPY whole:list:@ " + tmp + " REPLACE" + strings.Repeat(" | LPOP "+tmp+strings.Repeat("; LPOP "+tmp, 19), 50), 1},
		{"SINTER", "SINTER whole:set:@ whole:set:0", 1},
		{"ZINTERCARD", "ZINTERCARD 2 whole:zset:@ whole:zset:0", 1},
		{"SINTER with a small set", "SINTER whole:set:@ whole:few", 1},
		{"HGET, EXPIRE", "HGET whole:session:@ m<random:1000> | EXPIRE whole:session:@ <count:3600>", 1},
	}
	reads := []string{
		"HGET whole:hash:@ m<random:1000>", "SISMEMBER whole:set:@ m<random:2000>", "ZSCORE whole:zset:@ m<random:1000>",
		"ZREVRANK whole:zset:@ m<random:1000>", "ZREVRANGE whole:zset:@ 0 9 WITHSCORES", "LINDEX whole:list:@ <random:1000>",
		"HSCAN whole:hash:@ 0", "SRANDMEMBER whole:set:@", "TTL whole:zset:@",
	}
	for _, read := range reads {
		command, _, _ := strings.Cut(read, " ")
		loads = append(loads, wholeLoad{command, read, 1}, wholeLoad{command + ", pipelines of 16", read, 16})
	}
	return loads
}

// testSpeedWhole measures collections that are written as a whole, and reads and edits of them. It compares with redis-server, or with the
// build in -speed.beside.
//
// There are 199 values of each type, with 1,000 elements. Fifty connections repeat a step, in alternating rounds of -speed.run.
func testSpeedWhole(t *testing.T) {
	servers := startRivals(t)
	fill := strings.Join([]string{
		"HSET whole:hash:<count>" + elements(1000, "m# value#"), "HSET whole:session:<count>" + elements(1000, "m# value#"),
		"SADD whole:set:<count>" + elements(1000, "m#"), "ZADD whole:zset:<count>" + elements(1000, "$ m#"),
		"RPUSH whole:list:<count>" + elements(1000, "element#"), "SADD whole:few" + elements(10, "m#"),
	}, ";")
	workload := func(t *testing.T, text string) loadgen.Workload {
		w, err := loadgen.Template{Text: strings.ReplaceAll(text, "@", "<random:"+strconv.Itoa(wholeKeys)+">")}.Workload(1, 1)
		cluster.Must(t, err)
		return w
	}
	for _, server := range servers {
		runWorkload(t, server, loadgen.Load{Conns: 1, Requests: wholeKeys, Workload: workload(t, fill)})
	}
	w := table(t, "load\t"+comparisonHead)
	for _, load := range wholeLoads() {
		t.Run(load.name, func(t *testing.T) {
			for _, server := range servers {
				deleteKeys(t, server, "whole:tmp:*")
			}
			result := alternate(t, servers, loadgen.Load{Workload: workload(t, load.step), Pipeline: load.pipeline, Duration: *speedRun})
			fmt.Fprintf(w, "%s\t%s\n", load.name, result.cells())
		})
	}
}
