package released

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

const holdVariable = "ATOLL_UPGRADE_HOLD=true"

// A server that starts from a save of the last release keeps its format version until the upgrade is finished.
func TestHoldOfARestoredServer(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	dir := t.TempDir()
	cluster.Must(t, unpack(releases[len(releases)-1].file("save.tgz"), dir))
	p := cluster.NewProcess(t, "server", "--from", filepath.Join(dir, "save"), "--node-id", "only")
	p.Env = []string{holdVariable}
	p.Restart()
	if id := nextNode(p, "--back"); id != "only" {
		t.Errorf("the way back begins with %q", id)
	}
	requireHeld(p, p)
	finishHeld(p, p)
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
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || exit.ExitCode() != code || !strings.Contains(stderr, want) {
		meta.T.Fatalf("%s: %v, %q; want exit code %d and %q", command, err, stderr, code, want)
	}
}

// newestFeatures returns commands that need the newest format version, each of which is checked in another place.
func newestFeatures() []string {
	return []string{
		"ns update acme --broadcast-events on", "cluster update --default-limit keys=1000000",
		"token create acme --rules=-lolwut",
	}
}

func useNewestSearch(data *cluster.Process) error {
	_, err := data.Do(data.T.Context(), secretOf("acme"), "FT.CONFIG", "SET", "DEFAULT_DIALECT", 2)
	return err
}

// requireHeld requires that status and the refusals name the hold, and the command that ends it.
func requireHeld(meta, data *cluster.Process) {
	meta.T.Helper()
	meta.RetryUntil("showing the hold", func(context.Context) error {
		stdout, stderr, _ := meta.CLI("status") // A failure lacks the text.
		if !strings.Contains(stdout, "the upgrade is held at format version") {
			return fmt.Errorf("status says: %s%s", stdout, stderr)
		}
		return nil
	})
	for _, command := range append(newestFeatures(), "access show ada@example.com") {
		requireRefusal(meta, command, 3, "held (ATOLL_UPGRADE_HOLD) until an admin runs atoll upgrade finish")
	}
	if err := useNewestSearch(data); err == nil || !strings.Contains(err.Error(), "atoll upgrade finish ends a hold") {
		meta.T.Errorf("FT.CONFIG SET during a hold: %v", err)
	}
}

// finishHeld finishes the upgrade, and requires that the variable no longer matters.
func finishHeld(meta, data *cluster.Process) {
	meta.T.Helper()
	meta.MustCLI("upgrade", "finish", "--wait", "60s")
	if err := useNewestSearch(data); err != nil {
		meta.T.Errorf("FT.CONFIG SET after the upgrade: %v", err)
	}
	meta.Stop()
	meta.Restart()
	if id := nextNode(meta); id != "" {
		meta.T.Errorf("%s is left", id)
	}
	for _, command := range append(newestFeatures(), "upgrade finish", "status") {
		stdout, stderr, err := meta.CLI(strings.Fields(command)...)
		if err != nil || strings.Contains(stdout, "upgrade_pending") {
			meta.T.Errorf("%s after the upgrade: %v\n%s%s", command, err, stdout, stderr)
		}
	}
	requireRefusal(meta, "upgrade next --back", 1, "there is no way back")
}
