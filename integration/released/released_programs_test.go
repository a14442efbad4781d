package released

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// releasedDir holds a directory for each release, with its recorded data, messages and interfaces. released_write_test.go records them.
const releasedDir = "testdata"

// release is a program whose data and interfaces must keep working.
type release struct {
	commit string
	format uint64 // the format version that it writes
}

var releases = []release{{"c6888c0", 1}, {"8e4d95e", 2}, {"e8a7e5d5", 3}, {"9f582190", 4}, {"affa9b4e", 5}}

func lastRelease() release { return releases[len(releases)-1] }

// releaseOf returns the release that writes a format version.
func releaseOf(format uint64) release { return releases[format-1] }

// forEachWayBack runs a test for each release to which a node can return, one after the other.
func forEachWayBack(t *testing.T, test func(*testing.T, release)) {
	for _, r := range releases {
		if r.format >= 4 {
			t.Run(r.commit, func(t *testing.T) { test(t, r) })
		}
	}
}

func forEachRelease(t *testing.T, test func(*testing.T, release)) {
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// file returns the path of one of the release's recordings.
func (r release) file(name string) string { return filepath.Join(releasedDir, r.commit, name) }

// build builds the release's program from git, and returns its path.
func (r release) build(t *testing.T) string {
	t.Helper()
	return buildReleased(t, r.source(t))
}

// source returns a directory with the release's source.
func (r release) source(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	out, err := exec.Command("sh", "-c", "cd ../.. && git archive "+r.commit+" | tar -x -C "+dir).CombinedOutput()
	if err == nil && len(out) > 0 { // the pipe hides git's exit status
		err = errors.New("git archive")
	}
	if err != nil {
		cluster.Need(t, "released-program", fmt.Errorf("%w: %s", err, out))
	}
	return dir
}

// buildReleased builds the program of a directory with released source.
func buildReleased(t *testing.T, source string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "atoll-released")
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", path, "./cmd/atoll")
	build.Dir, build.Env = source, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the released program: %v\n%s", err, out)
	}
	return path
}
