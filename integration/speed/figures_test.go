package speed

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const publishedFile = "testdata/figures.json"

var speedResults = flag.String("speed.results", "", "the file that TestFigures writes; "+publishedFile+" has the published figures")

// origin says when, where and with which programs figures were measured.
type origin struct {
	Date      string            `json:"date"`
	Processor string            `json:"processor"`
	Cores     int               `json:"cores"`
	Versions  map[string]string `json:"versions"` // By product.
}

// figures is the data file of one run of TestFigures, and of the sections that were measured again later.
type figures struct {
	origin
	Renewed map[string]origin `json:"renewed,omitempty"` // By section.

	Run       time.Duration `json:"run_ns"`
	Rounds    int           `json:"rounds"`
	Keys      int           `json:"cached_keys"`
	MemoryMiB int           `json:"container_mib"`
	IdleConns int           `json:"idle_connections"`
	Commands  string        `json:"table_commands"`
	Sizes     string        `json:"table_sizes"`
	Passed    bool          `json:"passed"`

	Rates rates               `json:"rates"`
	Table []tableLine         `json:"table"` // Sorted by ratio.
	Idle  map[string]idleLine `json:"idle"`
	Fair  []fairLine          `json:"fair"`
}

// The names of the products.
const (
	atollName   = "Atoll"
	redisName   = "Redis"
	valkeyName  = "Valkey"
	kvrocksName = "Kvrocks"
)

// TestFigures measures everything that the generated tables and charts show. It asserts no speed. README.md has the command.
func TestFigures(t *testing.T) {
	needSpeed(t)
	if *speedRenew != "" {
		renewFigures(t)
		return
	}
	f := &figures{Rates: rates{}}
	if *speedResults != "" {
		f.describeRun(t)
		f.save(t) // A wrong path fails now, not in an hour.
	}
	t.Run("table", func(t *testing.T) { f.Table = measureTable(t) })
	t.Run("disk", func(t *testing.T) { measureDisk(t, f.Rates) })
	for _, section := range sections() {
		t.Run(section.name, func(t *testing.T) { section.measure(t, f.Rates) })
	}
	t.Run("idle", func(t *testing.T) { f.Idle = measureIdle(t) })
	t.Run("fair", func(t *testing.T) { f.Fair = measureFair(t) })
	if *speedResults != "" {
		f.Passed = !t.Failed()
		f.save(t)
	}
}

func (s section) measure(t *testing.T, results rates) {
	for _, load := range s.loads {
		t.Run(load.name, func(t *testing.T) { load.measure(t, results) })
	}
}

func readFigures(t *testing.T, path string) *figures {
	text, err := os.ReadFile(path)
	cluster.Must(t, err)
	var f figures
	cluster.Must(t, json.Unmarshal(text, &f))
	return &f
}

func (f *figures) save(t *testing.T) {
	text, err := json.MarshalIndent(f, "", " ")
	cluster.Must(t, err)
	cluster.Must(t, os.WriteFile(*speedResults, append(text, '\n'), 0o644))
}

// describeRun records the machine, the programs and the flags. It fails at once if a peer is missing.
func (f *figures) describeRun(t *testing.T) {
	if *speedKvrocks == "" {
		t.Fatal("-speed.results needs -speed.kvrocks")
	}
	f.origin = currentOrigin(t)
	f.Versions[valkeyName] = valkeyVersion(t)
	f.Versions[kvrocksName] = findInOutput(t, `kvrocks (?:version )?(.+)`, *speedKvrocks, "--version")
	f.Commands = *speedCommands
	f.Sizes = *speedSizes
	f.Run = *speedRun
	f.Rounds = *speedRounds
	f.Keys = *speedBenchKeys
	f.MemoryMiB = *speedMemory
	f.IdleConns = *speedIdleConns
}

func valkeyVersion(t *testing.T) string {
	return findInOutput(t, `Valkey server v=(\S+)`, *speedValkey, "--version")
}

// currentOrigin describes this machine, the checked-out commit and Redis. It fails if anything but that commit would be measured.
func currentOrigin(t *testing.T) origin {
	if *speedBeside+*speedProgram+*speedAddr+os.Getenv("ATOLL_PROGRAM") != "" {
		t.Fatal("-speed.results describes this commit, so it excludes -speed.beside, -speed.program, -speed.addr and ATOLL_PROGRAM")
	}
	commit := findInOutput(t, `(.+)`, "git", "describe", "--always", "--dirty")
	if strings.HasSuffix(commit, "-dirty") {
		t.Fatal("-speed.results names the measured commit: commit the changes first")
	}
	return origin{
		Date:      time.Now().UTC().Format(time.DateOnly),
		Processor: findInOutput(t, `Model name: *(.+)`, "lscpu"),
		Cores:     runtime.NumCPU(),
		Versions: map[string]string{
			atollName: commit,
			redisName: findInOutput(t, `Redis server v=(\S+)`, *speedRedis, "--version"),
		},
	}
}

// findInOutput runs a program, and returns the text that the pattern's first group matches.
func findInOutput(t *testing.T, pattern, program string, args ...string) string {
	out, err := exec.Command(program, args...).Output()
	cluster.Must(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(out)
	if match == nil {
		t.Fatalf("the output of %s doesn't match %s: %s", program, pattern, out)
	}
	return string(match[1])
}

// caption describes a chart's measurement, whose rounds had the given duration.
func (f *figures) caption(round time.Duration) string {
	return fmt.Sprintf("Redis %s on %s, medians of %d × %v", f.Versions[redisName], f.Date, f.Rounds, round)
}

// rates holds the results of `atoll bench`, by paths such as "commands/set/Redis".
type rates map[string]benchResult

// record logs a result, and stores it under the subtest's path and the given name.
func (r rates) record(t *testing.T, name string, result benchResult) {
	t.Helper()
	t.Logf("%s: %.0f a second, p50 %.0f us, p99 %.0f us, processor %.1f us", name, result.Rate, result.P50, result.P99, result.CPU)
	_, path, _ := strings.Cut(t.Name(), "/")
	r[path+"/"+name] = result
}
