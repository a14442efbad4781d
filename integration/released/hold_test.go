package released

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const holdVariable = "ATOLL_UPGRADE_HOLD=true"

// A server that starts from a save of a release keeps its format version until the upgrade is finished.
func TestHoldOfARestoredServer(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	forEachWayBack(t, holdRestoredServer)
}

func holdRestoredServer(t *testing.T, r release) {
	cluster.TolerateStalls(t)
	dir := t.TempDir()
	cluster.Must(t, cluster.Unpack(r.file("save.tgz"), dir))
	p := cluster.NewProcess(t, "server", "--from", filepath.Join(dir, "save"), "--node-id", "only")
	p.Env = []string{holdVariable}
	p.Restart()
	if id := nextNode(p, "--back"); id != "only" {
		t.Errorf("the way back begins with %q", id)
	}
	requireHeld(p, p, r.format)
	finishHeld(p, p)
}

// writeHeld makes the data directory of a server that was upgraded to the release under a hold, and then killed.
func writeHeld(t *testing.T, r release, old, out string) {
	dir := filepath.Join(out, "held")
	cluster.Must(t, cluster.Unpack(releaseOf(r.format-1).file("stopped.tgz"), dir))
	p := startHolding(t, old, dir)
	mustDo(p, indexedNamespace, "HSET", "item:held", "colour", "red", "price", 7.5)
	fillExpiringSeries(t, p)
	p.CreateNamespace("made-while-held")
	p.Kill()
}

// openHeld requires that the release's hold is still in force. The current program then raises the format version past the release's.
func openHeld(t *testing.T, r release, program, dir string) []string {
	before := releaseOf(r.format - 1)
	p := startHolding(t, program, dir)
	lines := metadataOf(t, before, p, "/v1/audit")
	keys := keysOf(t, before, p)
	requireHeld(p, p, before.format)
	if program == "" {
		nextNode(p) // It waits for the data node's report.
		finishHeld(p, p)
		checkEventBroadcast(before, p)
		requireLines(t, keys, keysOf(t, before, p))
	}
	return append(lines, keys...)
}

func startHolding(t *testing.T, program, dir string) *cluster.Process {
	p := serverIn(t, program, filepath.Join(dir, "server"), "--timeout-scale", "3")
	p.Env = []string{holdVariable}
	sound(p)
	p.Restart()
	return p
}

// nextNode returns the node that "atoll upgrade next" names.
func nextNode(meta *cluster.Process, flags ...string) string {
	meta.T.Helper()
	stdout, stderr, err := meta.CLI(append([]string{"upgrade", "next", "--timeout", "3m"}, flags...)...)
	if err != nil {
		meta.T.Fatalf("upgrade next: %v\n%s", err, stderr)
	}
	meta.T.Log(strings.TrimSpace(stderr))
	return strings.TrimSpace(stdout)
}

func requireRefusal(meta *cluster.Process, command string, code int, want string) {
	meta.T.Helper()
	_, stderr, err := meta.CLI(strings.Fields(command)...)
	if cluster.ExitCode(err) != code || !strings.Contains(stderr, want) {
		meta.T.Fatalf("%s: %v, %q; want exit code %d and %q", command, err, stderr, code, want)
	}
}

// format5Features returns commands that need format version 5, each of which is checked in another place.
func format5Features() []string {
	return []string{
		"ns update acme --broadcast-events on", "cluster update --default-limit keys=1000000",
		"token create acme --rules=-lolwut",
	}
}

func useFormat5Search(data *cluster.Process) error {
	_, err := data.Do(data.T.Context(), secretOf("acme"), "FT.CONFIG", "SET", "DEFAULT_DIALECT", 2)
	return err
}

// requireHeld requires that status and the refusals name the hold, and the command that ends it. The features of the held
// format version must work.
func requireHeld(meta, data *cluster.Process, format uint64) {
	meta.T.Helper()
	meta.RetryUntil("showing the hold", func(context.Context) error {
		stdout, stderr, _ := meta.CLI("status") // A failure lacks the text.
		if !strings.Contains(stdout, fmt.Sprint("the upgrade is held at format version ", format)) {
			return fmt.Errorf("status says: %s%s", stdout, stderr)
		}
		return nil
	})
	if format >= 5 {
		for _, command := range format5Features() {
			mustRun(meta, strings.Fields(command)...)
		}
		if err := useFormat5Search(data); err != nil {
			meta.T.Errorf("FT.CONFIG SET at format version %d: %v", format, err)
		}
		return
	}
	for _, command := range append(format5Features(), "access show ada@example.com") {
		requireRefusal(meta, command, 3, "held (ATOLL_UPGRADE_HOLD) until an admin runs atoll upgrade finish")
	}
	if err := useFormat5Search(data); err == nil || !strings.Contains(err.Error(), "atoll upgrade finish ends a hold") {
		meta.T.Errorf("FT.CONFIG SET during a hold: %v", err)
	}
}

// finishHeld finishes the upgrade, and requires that the variable no longer matters.
func finishHeld(meta, data *cluster.Process) {
	meta.T.Helper()
	meta.MustCLI("upgrade", "finish", "--wait", "60s")
	if err := useFormat5Search(data); err != nil {
		meta.T.Errorf("FT.CONFIG SET after the upgrade: %v", err)
	}
	meta.Stop()
	meta.Restart()
	if id := nextNode(meta); id != "" {
		meta.T.Errorf("%s is left", id)
	}
	for _, command := range append(format5Features(), "upgrade finish", "status") {
		stdout, stderr, err := meta.CLI(strings.Fields(command)...)
		if err != nil || strings.Contains(stdout, "upgrade_pending") {
			meta.T.Errorf("%s after the upgrade: %v\n%s%s", command, err, stdout, stderr)
		}
	}
	requireRefusal(meta, "upgrade next --back", 1, "there is no way back")
}
