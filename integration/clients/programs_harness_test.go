package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// programs is the folder of programs that use real client libraries. Each reads the server's address from REDIS_URL,
// checks its own results, and prints "ok".
const programs = "testdata/programs"

// tenant makes a namespace for a program, and returns the program's environment. The program uses this node, which may be a
// replica.
func tenant(p *cluster.Process, namespace string) []string {
	p.T.Helper()
	return []string{
		fmt.Sprintf("REDIS_URL=redis://%s:%s@%s/1", namespace, p.CreateNamespace(namespace), p.RESPAddr),
		"PYTHONPATH=" + programs, "PYTHONDONTWRITEBYTECODE=1",
	}
}

// runProgram runs a program and requires that it prints "ok".
func runProgram(t *testing.T, env []string, args ...string) {
	t.Helper()
	if out := client(t, "", env, args...); out != "ok\n" {
		t.Errorf("%s: %s", strings.Join(args, " "), out)
	}
}

// worker is a program that takes jobs.
type worker struct {
	t   *testing.T
	cmd *exec.Cmd
}

// startWorker starts a worker that ends with the test, or after cluster.ClientWait if the test is killed. Its log is
// printed if the test fails.
func startWorker(t *testing.T, env []string, args ...string) *worker {
	t.Helper()
	return startWorkerFor(t, cluster.ClientWait, env, args...)
}

// startWorkerFor is like startWorker with another maximum lifetime.
func startWorkerFor(t *testing.T, life time.Duration, env []string, args ...string) *worker {
	t.Helper()
	name := filepath.Join(t.TempDir(), "log")
	log, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	args = append([]string{"--foreground", fmt.Sprint("--kill-after=", cluster.StopWait.Seconds()), fmt.Sprint(life.Seconds())}, args...)
	w := &worker{t: t, cmd: exec.CommandContext(t.Context(), "timeout", args...)}
	w.cmd.Env = append(os.Environ(), env...)
	w.cmd.Stdout, w.cmd.Stderr = log, log
	w.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	w.cmd.Cancel = func() error { return syscall.Kill(-w.cmd.Process.Pid, syscall.SIGKILL) } // kills the whole process group
	if err := w.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if w.cmd.ProcessState == nil {
			_ = w.cmd.Wait() // killed, as the test's context has ended
		}
		if t.Failed() {
			t.Logf("log of %s:\n%s", strings.Join(args, " "), cluster.Tail(cluster.ReadText(name)))
		}
	})
	return w
}

// wait requires that the worker exits cleanly by itself.
func (w *worker) wait() {
	w.t.Helper()
	if err := w.cmd.Wait(); err != nil {
		w.t.Errorf("the worker ended with %v", err)
	}
}

// kill ends the worker and its children, and requires that it was still running.
func (w *worker) kill() {
	w.t.Helper()
	cluster.Must(w.t, w.cmd.Cancel())
	err := w.cmd.Wait()
	if w.cmd.ProcessState.Exited() {
		w.t.Errorf("the worker had already ended, with the error %v", err)
	}
}

// stop sends SIGTERM and requires a clean exit.
func (w *worker) stop() {
	w.t.Helper()
	if err := w.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		w.t.Fatal(err)
	}
	w.wait()
}
