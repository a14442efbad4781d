package speed

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

var update = flag.Bool("update", false, "rewrite the charts and the generated tables in the README and the manual from "+publishedFile)

// TestPublishedFigures checks that the charts and the generated parts of the pages show the figures of the data file.
func TestPublishedFigures(t *testing.T) {
	const root = "../../"
	p := publisher{t, readPublished(t)}
	files := map[string]string{
		"docs/images/commands.svg":        commandsChart(p.figures),
		"docs/images/noisy-neighbour.svg": neighbourChart(p.figures),
	}
	for name, blocks := range p.pages() {
		files[name] = replaceBlocks(t, root+name, blocks)
	}
	for name, want := range files {
		if *update {
			cluster.Must(t, os.WriteFile(root+name, []byte(want), 0o644))
		}
		if cluster.ReadText(root+name) != want {
			t.Errorf("%s doesn't match %s: run go test ./integration/speed -run TestPublishedFigures -update", name, publishedFile)
		}
	}
}

// readPublished reads the data file. It must be from a whole run, by the method that the pages describe.
func readPublished(t *testing.T) *figures {
	f := readFigures(t, publishedFile)
	for requirement, met := range map[string]bool{
		"no failure":                f.Passed,
		"-speed.run 1s":             f.Run == time.Second,
		"at least three rounds":     f.Rounds >= 3,
		"-speed.bench-keys 1000000": f.Keys == 1_000_000,
		"-speed.memory 512":         f.MemoryMiB == 512,
		"-speed.idle-conns 10000":   f.IdleConns == 10_000,
		"all commands at two sizes": f.Commands == ".*" && f.Sizes == "10,1000",
		"the subtest table":         len(f.Table) > 0,
		"each idle connection":      len(f.Idle) == len(idleKinds()),
		"each noisy neighbour":      len(f.Fair) == len(storms()),
	} {
		if !met {
			t.Errorf("%s must be from a run with %s", publishedFile, requirement)
		}
	}
	if t.Failed() {
		t.FailNow()
	}
	return f
}

// replaceBlocks returns a page with new text in its generated blocks. A block follows a comment with its name, and ends at an empty line.
func replaceBlocks(t *testing.T, path string, blocks map[string]string) string {
	const markerPrefix = "<!-- figures: "
	page := cluster.ReadText(path)
	if count := strings.Count(page, markerPrefix); count != len(blocks) {
		t.Fatalf("%s has %d generated blocks, want %d", path, count, len(blocks))
	}
	for name, text := range blocks {
		marker := markerPrefix + name + " -->\n"
		block := regexp.MustCompile(marker + `(.+\n)*`)
		if !block.MatchString(page) {
			t.Fatalf("%s lacks the line %s", path, marker)
		}
		page = block.ReplaceAllLiteralString(page, marker+text)
	}
	return page
}
