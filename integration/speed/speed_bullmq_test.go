package speed

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/cmd/atoll/loadgen"
	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedBullMQ = flag.String("speed.bullmq", "", "a checkout of BullMQ 6.2, whose scripts the subtest bullmq runs")

// The calls that BullMQ 6.2 makes for a job with removeOnComplete: 100, as MONITOR shows them. "@" is the queue's prefix, and the
// escaped arguments are MessagePack. The job's ID follows its eight fields in the reply of moveToActive.
const (
	bullPrefix = "bull:speed:"
	bullAdd    = "EVALSHA <script:0> 9 @wait @paused @meta @id @completed @delayed @active @events @marker " +
		`%99%ab@%a0%a4mail%cbBz-%0a%84%e6%c0%00%c0%c0%c0%c0%c0 {"to":"<value>"} %de%00%02%a8attempts%00%b0removeOnComplete%64`
	bullWorkerKeys    = "@wait @active @prioritized @events @stalled @limiter @delayed @paused @meta @pc"
	bullWorkerOptions = "%a5token%d9%2600000000-0000-4000-8000-<key>:1%aclockDuration%cd%75%30%a7limiter%c0%a4name%c0"
	bullTake          = "EVALSHA <script:1> 11 " + bullWorkerKeys + " @marker @ <now> %de%00%04" + bullWorkerOptions
	bullFinish        = "EVALSHA <script:2> 14 " + bullWorkerKeys + " @completed @<reply:18> @metrics:completed @marker " +
		`<reply:18> <now> returnvalue "sent" completed 0 @ %de%00%0b` + bullWorkerOptions +
		"%a8keepJobs%de%00%01%a5count%64%a8attempts%00%aemaxMetricsSize%a0%a4fpof%c2%a4cpof%c2%a4idof%c2%a4rdof%c2"
)

// testSpeedBullMQ compares Atoll with redis-server on BullMQ's own scripts. Each of fifty connections adds a job, takes one and
// finishes it. Unlike a real worker, it never waits in BZPOPMIN, and doesn't ask moveToFinished for the next job.
//
//	go test ./integration/speed -run 'TestSpeed$/^bullmq$' -speed -speed.run 1s -speed.bullmq DIRECTORY -v
func testSpeedBullMQ(t *testing.T) {
	if *speedBullMQ == "" {
		t.Skip("needs -speed.bullmq")
	}
	template := loadgen.Template{Text: strings.ReplaceAll(bullAdd+"|"+bullTake+"|"+bullFinish, "@", bullPrefix)}
	for _, name := range []string{"addStandardJob-9", "moveToActive-11", "moveToFinished-14"} {
		path := filepath.Join(*speedBullMQ, "src", "commands", name+".lua")
		template.Scripts = append(template.Scripts, readWithIncludes(t, path, map[string]bool{}))
	}
	workload, err := template.Workload(1_000_000, 100)
	cluster.Must(t, err)
	workload.Distinct = true
	servers := startRivals(t)
	for _, server := range servers {
		deleteKeys(t, server, bullPrefix+"*")
	}
	result := alternate(t, servers, loadgen.Load{Workload: workload, Duration: *speedRun})
	for _, server := range servers { // The scripts report failures as negative numbers, not as errors.
		unfinished, err := server.Exists(t.Context(), bullPrefix+"wait", bullPrefix+"active").Result()
		cluster.Must(t, err)
		completed, err := server.ZCard(t.Context(), bullPrefix+"completed").Result()
		cluster.Must(t, err)
		if unfinished > 0 || completed == 0 {
			t.Fatalf("%s has not completed all jobs: is the checkout BullMQ 6.2?", server.Options().Addr)
		}
	}
	fmt.Fprintln(table(t, comparisonHead), result.cells())
}

// readWithIncludes returns a script in which the first @include of each file is replaced by that file.
func readWithIncludes(t *testing.T, path string, included map[string]bool) string {
	if included[path] {
		return ""
	}
	included[path] = true
	text, err := os.ReadFile(path)
	cluster.Must(t, err)
	directive := regexp.MustCompile(`(?m)^-+ *@include "(.+)"`)
	return directive.ReplaceAllStringFunc(string(text), func(line string) string {
		name := directive.FindStringSubmatch(line)[1]
		return readWithIncludes(t, filepath.Join(filepath.Dir(path), name+".lua"), included)
	})
}
