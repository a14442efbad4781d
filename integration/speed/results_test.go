package speed

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var speedResults = flag.String("speed.results", "", "a directory for the figures of the subtests commands, types, applications, idle and fair, as JSON; testdata has the published ones")

// results is the file that one run of a subtest writes. Row is benchLine for commands and applications, idleLine for idle, and fairLine
// for fair.
type results[Row any] struct {
	Date    string `json:"date"`
	Rival   string `json:"rival"` // The server that Atoll was compared with: redis-server or Valkey.
	Version string `json:"rival_version"`
	Rounds  int    `json:"rounds"`
	Run     string `json:"run"` // The duration of one round on one server.
	Rows    []Row  `json:"rows"`
}

// method describes the run for a chart's caption.
func (r *results[Row]) method() string {
	return fmt.Sprintf("%s %s on %s, medians of %d × %s", r.Rival, r.Version, r.Date, r.Rounds, r.Run)
}

func resultsPath(dir, subtest, rival string) string {
	return filepath.Join(dir, subtest+"-"+strings.ToLower(rival)+".json")
}

// saveResults writes a subtest's rows into the directory -speed.results, if that flag is set and the subtest has not failed.
func saveResults[Row any](t *testing.T, subtest, rivalAddr string, rows []Row) {
	t.Helper()
	if *speedResults == "" || t.Failed() {
		return
	}
	r := results[Row]{Date: time.Now().UTC().Format(time.DateOnly), Rounds: *speedRounds, Run: speedRun.String(), Rows: rows}
	r.Rival, r.Version = serverVersion(t, rivalAddr)
	text, err := json.MarshalIndent(r, "", "  ")
	cluster.Must(t, err)
	path := resultsPath(*speedResults, subtest, r.Rival)
	cluster.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	cluster.Must(t, os.WriteFile(path, append(text, '\n'), 0o644))
}

// publishedRoundsMin is the least number of rounds of a published figure. The median of fewer is too noisy.
const publishedRoundsMin = 5

// publishedResults reads a subtest's results from testdata.
func publishedResults[Row any](t *testing.T, subtest, rival string) *results[Row] {
	t.Helper()
	text, err := os.ReadFile(resultsPath("testdata", subtest, rival))
	cluster.Must(t, err)
	var r results[Row]
	cluster.Must(t, json.Unmarshal(text, &r))
	if r.Rounds < publishedRoundsMin {
		t.Fatalf("%s has %d rounds: measure it again with at least %d", resultsPath("testdata", subtest, rival), r.Rounds, publishedRoundsMin)
	}
	return &r
}

// serverVersion asks a server for its product and version. Valkey also reports a redis_version, so its own field is tried first.
func serverVersion(t *testing.T, addr string) (name, version string) {
	t.Helper()
	c, err := cluster.DialRaw(addr)
	cluster.Must(t, err)
	defer c.Close()
	info, err := c.Do("INFO", "server")
	cluster.Must(t, err)
	for _, product := range []struct{ name, field string }{{"Valkey", "valkey_version"}, {"redis-server", "redis_version"}} {
		if m := regexp.MustCompile(product.field + `:(\S+)`).FindStringSubmatch(info[0]); m != nil {
			return product.name, m[1]
		}
	}
	t.Fatalf("INFO has no version: %q", info)
	return "", ""
}
