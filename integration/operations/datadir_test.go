package operations

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestLostDirectory removes a running node's data directory, or a part of it. The affected part refuses changes,
// reports itself unhealthy and logs the missing path. Reads and a clean stop still work.
func TestLostDirectory(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for part, healthy := range map[string]string{"": "", "data": "meta", "meta": "data"} {
		t.Run("all/"+part, func(t *testing.T) {
			t.Parallel()
			simulation.Run(t, func(t *testing.T) {
				s := cluster.StartServer(t, "--auto-saves-every", "0s") // A save would flush the key to an sstable that the test may remove.
				ctx := t.Context()
				if _, err := s.Do(ctx, "", "SET", "k", "v"); err != nil {
					t.Fatal(err)
				}
				token := s.AdminToken()
				// RemoveAll fails if the server creates a file concurrently, so retry it.
				s.RetryUntil("without "+part, func(context.Context) error { return os.RemoveAll(filepath.Join(s.Dir, part)) })
				for _, kind := range []string{"data", "meta"} {
					isHealthy := func() bool {
						_, _, err := s.CLI("health", kind, "--resp-addr", s.RESPAddr, "--http-addr", s.HTTPAddr)
						return err == nil
					}
					if kind == healthy {
						if !isHealthy() {
							t.Errorf("the %s node isn't healthy", kind)
						}
						continue
					}
					cluster.WaitFor(t, func() bool { return !isHealthy() })
					s.WaitLog(filepath.Join(s.Dir, kind))
				}
				if _, err := s.Do(ctx, "", "SET", "k", "w"); healthy != "data" && (err == nil || !strings.Contains(err.Error(), "MISCONF the node's data directory")) {
					t.Errorf("SET: %v", err)
				}
				if got, err := s.Do(ctx, "", "GET", "k"); err != nil || got == nil {
					t.Errorf("GET: %v, %v", got, err)
				}
				if _, stderr, err := s.CLI("ns", "create", "n", "--token", token); healthy != "meta" && (err == nil || !strings.Contains(stderr, "the request was not executed")) {
					t.Errorf("ns create: %v, %s", err, stderr)
				}
				s.Stop()
			})
		})
	}
}

// TestIgnoredSignal checks that a second signal ends a stop that waits for a stuck client, even if the process
// inherited that signal as ignored.
//
// It is not parallel: if another test forks while the script is open for writing, running the script fails with
// ETXTBSY.
func TestIgnoredSignal(t *testing.T) {
	sizetest.LongOnly(t)
	s := cluster.NewProcess(t, "server", "--drain-wait", "10m")
	s.Program = filepath.Join(t.TempDir(), "atoll")
	cluster.Must(t, os.WriteFile(s.Program, fmt.Appendf(nil, "#!/bin/sh\ntrap '' INT\nexec '%s' \"$@\"\n", programtest.Path(t)), 0o700))
	s.Start()
	s.WaitReady()
	if _, err := s.Do(t.Context(), "", "SET", "k", make([]byte, 64<<20)); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", s.RESPAddr)
	cluster.Must(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte("GET k\r\n"))
	cluster.Must(t, err)
	_, err = conn.Read(make([]byte, 1)) // The rest of the reply is never read.
	cluster.Must(t, err)
	s.Signal(syscall.SIGINT)
	s.WaitLog("msg=stopping")
	s.Signal(syscall.SIGINT)
	select {
	case <-s.Exited:
	case <-time.After(cluster.StopWait):
		t.Fatal("a second signal has done nothing")
	}
	// Any other exit code means that the graceful shutdown ran to completion.
	if code := cluster.ExitCode(s.ExitErr); code != 128+int(syscall.SIGINT) {
		t.Errorf("it ended with %d", code)
	}
}

// TestFilesArePrivate checks that only the owner can read the files of a node and of its saves. A simulated process has no umask.
func TestFilesArePrivate(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	s := cluster.StartServer(t)
	ctx := t.Context()
	for _, args := range [][]any{{"SET", "k", "v"}, {"SAVE"}} {
		if _, err := s.Do(ctx, s.AdminToken(), args...); err != nil {
			t.Fatal(err)
		}
	}
	tables := 0
	cluster.Must(t, filepath.WalkDir(s.Dir, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a scheduled save has renamed its directory
		}
		if err != nil {
			return err
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // The file was removed during the walk.
		}
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		if strings.HasSuffix(path, ".sst") {
			tables++
		}
		return err
	}))
	if tables == 0 {
		t.Error("there is no table: the test shows little")
	}
}
