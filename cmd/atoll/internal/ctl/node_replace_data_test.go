//go:build linux

package ctl

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// If the data directory is a mount point and can't be moved, the command must fail before it forces a failover, and
// leave no files behind.
func TestDataThatCannotBeMoved(t *testing.T) {
	if !mayMount(t) {
		return
	}
	dir, other := t.TempDir(), t.TempDir()
	data := filepath.Join(dir, "data")
	err := errors.Join(os.Mkdir(data, 0o700), os.WriteFile(filepath.Join(other, "rows"), []byte("x"), 0o600),
		os.WriteFile(filepath.Join(dir, datadir.MarkerFile), []byte(`{"format":1,"node_id":"a"}`), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount(other, data, "", syscall.MS_BIND, ""); err != nil {
		t.Skipf("nothing can be mounted: %v", err)
	}
	defer func() {
		if err := syscall.Unmount(data, 0); err != nil {
			t.Error(err)
		}
	}()
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			t.Errorf("%s: a replica leads, and the data can't be moved", r.URL)
		}
		answer(200, `{"nodes":[{"id":"a","group":1,"role":"primary"},{"id":"b","group":1,"role":"replica","live":true,"report":{"state":"serving","applied_index":7}}]}`)(w, r)
	})
	var out, errs bytes.Buffer
	code := run(t.Context(), []string{"node", "replace-data", "--accept-loss", "--data-dir", dir}, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}, strings.NewReader(""), &out, &errs)
	left, err := filepath.Glob(filepath.Join(dir, datadir.ReplacedPrefix+"*"))
	if _, lost := os.Stat(filepath.Join(data, "rows")); code == 0 || err != nil || lost != nil || len(left) > 0 || !strings.Contains(errs.String(), "is a mount") {
		t.Errorf("exit code %d, %v, %v, left %q, stderr %q", code, err, lost, left, &errs)
	}
}

// mayMount reports whether this process may mount file systems. If not, it reruns the test in a child process with its
// own user and mount namespaces, and returns false.
func mayMount(t *testing.T) bool {
	t.Helper()
	const inside = "ATOLL_TEST_MOUNT"
	if os.Getenv(inside) != "" {
		return true
	}
	c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	c.Env = append(os.Environ(), inside+"=1")
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	out, err := c.CombinedOutput()
	if _, ran := errors.AsType[*exec.ExitError](err); err != nil && !ran {
		t.Skipf("there are no namespaces for mounts: %v", err)
	}
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// stoppedReplica creates a stopped replica's data directory with the given files, and returns a function that runs
// replace-data on it.
func stoppedReplica(t *testing.T, dir string, files map[string]string) (replace func() (code int, stderr string)) {
	t.Helper()
	files[datadir.MarkerFile] = `{"format":1,"node_id":"a"}`
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	a := newAPI(t, answer(200, `{"nodes":[{"id":"a","group":1,"role":"replica"},{"id":"b","group":1,"role":"primary","live":true}]}`))
	return func() (int, string) {
		var out, errs bytes.Buffer
		code := run(t.Context(), []string{"node", "replace-data", "--data-dir", dir}, []string{"ATOLL_ADMIN_ADDR=" + a.url, "ATOLL_TOKEN=admin-token"}, strings.NewReader(""), &out, &errs)
		return code, errs.String()
	}
}

// keptOnce checks that the data is in exactly one replaced-* directory, and nowhere else.
func keptOnce(t *testing.T, dir string) {
	t.Helper()
	kept, err := filepath.Glob(filepath.Join(dir, datadir.ReplacedPrefix+"*", "data", "rows"))
	left, errLeft := filepath.Glob(filepath.Join(dir, datadir.ReplacedPrefix+"*"))
	if err := errors.Join(err, errLeft); err != nil || len(kept) != 1 || len(left) != 1 {
		t.Errorf("%v: rows in %q, directories %q", err, kept, left)
		return
	}
	if text, err := os.ReadFile(kept[0]); err != nil || string(text) != "x" {
		t.Errorf("the rows are %q, %v", text, err)
	}
	for _, name := range []string{"data", datadir.ProbeDir} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			t.Errorf("%s is still there", name)
		}
	}
}

// replace-data must work on a full disk.
func TestReplaceDataOnAFullDisk(t *testing.T) {
	if !mayMount(t) {
		return
	}
	dir := t.TempDir()
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=256k"); err != nil {
		t.Skipf("nothing can be mounted: %v", err)
	}
	defer func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	}()
	replace := stoppedReplica(t, dir, map[string]string{"data/rows": "x"})
	if err := os.WriteFile(filepath.Join(dir, "lost+found"), make([]byte, 1<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk isn't full: %v", err)
	}
	if code, stderr := replace(); code != 0 {
		t.Errorf("exit code %d, %s", code, stderr)
	}
	keptOnce(t, dir)
}

// Wherever replace-data is killed, the data survives, and repeating the command finishes the job.
func TestReplaceDataResumesAfterCrash(t *testing.T) {
	const kept = datadir.ReplacedPrefix + "20261222T065954Z/"
	for name, files := range map[string]map[string]string{
		"before the first step":    {"data/rows": "x"},
		"with a directory":         {"data/rows": "x", kept + datadir.MarkerFile + ".tmp": "{"},
		"with a data directory":    {"data/rows": "x", kept + datadir.MarkerFile: "{}"},
		"while it tried":           {datadir.ProbeDir + "/rows": "x"},
		"once the rows were moved": {kept + datadir.MarkerFile: "{}", kept + "data/rows": "x"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			replace := stoppedReplica(t, dir, files)
			for range 2 { // The second call has nothing left to do.
				if code, stderr := replace(); code != 0 || !strings.Contains(stderr, "start the node") {
					t.Errorf("exit code %d, %s", code, stderr)
				}
				keptOnce(t, dir)
			}
		})
	}
}

// A node that starts after replace-data was killed must find its data.
func TestStartAfterInterruptedProbe(t *testing.T) {
	dir := t.TempDir()
	stoppedReplica(t, dir, map[string]string{datadir.ProbeDir + "/rows": "x"})
	d, err := datadir.Open(machine.Machine{}, dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}()
	if err := d.RecoverFromTestRename(); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(dir, "data", "rows")); err != nil || string(text) != "x" {
		t.Errorf("the rows are %q, %v", text, err)
	}
}

// A plain file named replaced-* is ignored and left in place.
func TestReplaceDataBesideAFile(t *testing.T) {
	dir := t.TempDir()
	const name = datadir.ReplacedPrefix + "data.tar.gz"
	replace := stoppedReplica(t, dir, map[string]string{"data/rows": "x", name: "a copy"})
	if code, stderr := replace(); code != 0 {
		t.Errorf("exit code %d, %s", code, stderr)
	}
	if text, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(text) != "a copy" {
		t.Errorf("the file is %q, %v", text, err)
	}
}

// The API's refusal of the forced failover mentions --insist, so the error must name the command that has this flag.
func TestReplaceDataBesideABetterReplica(t *testing.T) {
	dir := t.TempDir()
	rows := filepath.Join(dir, "data", "rows")
	err := errors.Join(os.Mkdir(filepath.Dir(rows), 0o700), os.WriteFile(rows, []byte("x"), 0o600),
		os.WriteFile(filepath.Join(dir, datadir.MarkerFile), []byte(`{"format":1,"node_id":"a"}`), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	a := newAPI(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			answer(409, `{"type":"`+adminapi.ProblemPrefix+adminapi.CodePrecondition+`","status":409,"detail":"node \"c\" is not reporting; use --insist to choose node \"b\" anyway"}`)(w, r)
			return
		}
		answer(200, `{"nodes":[{"id":"a","group":1,"role":"primary"},{"id":"b","group":1,"role":"replica","live":true,"report":{"state":"serving"}}]}`)(w, r)
	})
	_, stderr, code := a.cli("", "node", "replace-data", "--accept-loss", "--data-dir", dir)
	if _, err := os.Stat(rows); code == 0 || err != nil || !strings.Contains(stderr, "atoll group set-primary b --accept-loss") || !strings.Contains(stderr, `"c" is not reporting`) {
		t.Errorf("exit code %d, %v, stderr %q", code, err, stderr)
	}
}
