package recovery

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/internal/testkit/awstest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// These tests run only in simulation, where no address outside the test can be reached.

// roleServer is a server that gets its credentials from a stand-in for AWS.
type roleServer struct {
	*cluster.Process
	t     *testing.T
	cloud *awstest.Cloud
	token string // Of a namespace.
}

func startWithRole(t *testing.T, kind awsrole.Kind, args ...string) *roleServer {
	cloud := awstest.Start(t, cluster.Machine(), kind)
	p := cluster.NewProcess(t, "server", append([]string{"--backup-log-every", "10s"}, args...)...)
	p.Env = append(cloud.Environ(), "ATOLL_BACKUP_CREDENTIALS="+string(kind))
	p.Start()
	p.WaitReady()
	return &roleServer{Process: p, t: t, cloud: cloud, token: p.CreateNamespace("acme")}
}

// runOffline runs a command that opens the bucket itself, with the server's environment.
func (s *roleServer) runOffline(args ...string) (output string, err error) {
	var out strings.Builder
	cmd := cluster.NewCommand(s.t, args...)
	cmd.Env = append(cmd.Env, s.Env...)
	cmd.Stdout = &out
	cmd.Stderr = &out
	err = cmd.Run()
	return out.String(), err
}

func (s *roleServer) mustRunOffline(args ...string) {
	s.t.Helper()
	if out, err := s.runOffline(args...); err != nil {
		s.t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// For each source and each fault, status names the cause, nothing at the destination changes, and backups resume without a restart.
func TestRoleFaults(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, kind := range awstest.Kinds() {
		for _, c := range awstest.Cases(kind) {
			t.Run(fmt.Sprint(kind, " ", c.Fault), func(t *testing.T) {
				if c.Fault != awstest.Expired {
					sizetest.LongOnly(t)
				}
				t.Parallel()
				simulation.Run(t, func(t *testing.T) { startWithRole(t, kind).survive(c) })
			})
		}
	}
}

func (s *roleServer) survive(c awstest.Case) {
	t := s.t
	s.Answers(s.token, "SET before v", "OK")
	s.MustCLI("backup", "schedule", "--to", s.cloud.Destination, "--every", "1m", "--keep", "1", "--keep-daily", "0", "--keep-weekly", "0")
	s.MustCLI("backup", "run")
	earlier, err := s.Admin().ShowBackup(t.Context(), "latest")
	cluster.Must(t, err)

	s.cloud.Break(c.Fault)
	s.cloud.ExpireAll()
	objects := s.cloud.Objects()
	s.Answers(s.token, "SET during v", "OK")
	time.Sleep(90 * time.Second) // By now the schedule would have replaced the backup.
	s.AwaitStatusProblem(`backup_failing \(warning\) backups: .*` + c.Cause)
	shown := s.MustCLI("status")
	_, refusal, runErr := s.CLI("backup", "run")
	_, probe, probeErr := s.CLI("backup", "schedule", "--to", s.cloud.Destination+"2")
	fetch, fetchErr := s.runOffline("backup", "fetch", s.cloud.Destination, filepath.Join(t.TempDir(), "x"))
	cause := regexp.MustCompile(c.Cause)
	if runErr == nil || probeErr == nil || fetchErr == nil || !cause.MatchString(refusal) || !cause.MatchString(probe) || !cause.MatchString(fetch) {
		t.Errorf("each command must fail with %s:\n%s%s%s", c.Cause, refusal, probe, fetch)
	}
	if now := s.cloud.Objects(); !maps.Equal(now, objects) {
		t.Errorf("the objects were %v, and are %v", objects, now)
	}

	s.MustCLI("backup", "schedule", "--every", "1h", "--keep", "10")
	time.Sleep(30 * time.Second) // An attempt that has begun under the former retention ends.
	s.cloud.Repair()
	s.CommandSucceeds("backup", "run") // It may still note the last failure of the log's upload.
	s.AwaitHealthy()
	s.MustCLI("backup", "verify", earlier.Name)
	latest, err := s.Admin().ShowBackup(t.Context(), "latest")
	cluster.Must(t, err)
	for name, keys := range map[string][]string{earlier.Name: {"before"}, latest.Name: {"before", "during"}} {
		dir := filepath.Join(t.TempDir(), "fetched")
		s.mustRunOffline("backup", "fetch", s.cloud.Destination, dir, "--name", name)
		wantKeys(t, cluster.StartServer(t, "--from", dir), s.token, keys...)
	}
	if text := shown + refusal + probe + fetch + s.Log(); strings.Contains(text, awstest.Secret) {
		t.Errorf("a secret is shown:\n%s", text)
	}
}

// Every command that opens a bucket takes the role.
func TestRoleOnEveryPath(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		key := []string{"--backup-key", cluster.NewBackupKey(t)}
		metaKey := filepath.Join(t.TempDir(), "meta-key")
		cluster.Must(t, os.WriteFile(metaKey, []byte(cluster.NewBackupKey(t)), 0o600))
		s := startWithRole(t, awsrole.WebIdentity, append(key, "--auto-saves-every", "0s")...)
		place := s.cloud.Destination
		s.Answers(s.token, "SET before v", "OK")
		s.MustCLI("backup", "schedule", "--to", place, "--meta-key-file", metaKey)
		s.MustCLI("backup", "run")
		at := cluster.MomentBetween()
		s.Answers(s.token, "SET after v", "OK")
		time.Sleep(15 * time.Second) // The log is archived.
		s.MustCLI("ns", "restore", "acme", "--into", "copy", "--at", at.Format(time.RFC3339Nano))

		bundle := filepath.Join(t.TempDir(), "bundle.tar.gz")
		s.mustRunOffline("debug", "bundle", bundle, "--profile", "0s", "--admin-addr", s.HTTPAddr, "--data-dir", s.Dir, "--resp-addr", s.RESPAddr)
		for name, text := range cluster.ReadBundle(t, bundle) {
			if strings.Contains(text, awstest.Secret) {
				t.Errorf("the bundle's %s has a secret:\n%s", name, text)
			}
		}
		s.Stop()

		s.mustRunOffline(slices.Concat([]string{"meta", "restore", place, "--data-dir", t.TempDir(), "--node-id", "m", "--floor", "1000", "--meta-key-file", metaKey}, key)...)
		s.mustRunOffline(slices.Concat([]string{"backup", "restore", place, "--data-dir", t.TempDir(), "--meta-dir", t.TempDir()}, key)...)
		restored := cluster.NewProcess(t, "server", append(key, "--from", place)...)
		restored.Env = s.Env
		restored.Start()
		restored.WaitReady()
		wantKeys(t, restored, s.token, "after", "before")
	})
}

func TestRoleSettings(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		// AWS's variables alone have no effect.
		for _, kind := range awstest.Kinds() {
			s := startWithRole(t, kind, "--backup-credentials", "keys")
			s.CommandFails("or backup-credentials", "backup", "schedule", "--to", s.cloud.Destination)
			if s.cloud.Requests() > 0 {
				t.Errorf("the %s source was asked", kind)
			}
			s.Stop()
		}

		// A node that has lost its variables still serves, and takes no other role instead.
		s := startWithRole(t, awsrole.WebIdentity)
		s.MustCLI("backup", "schedule", "--to", s.cloud.Destination)
		s.MustCLI("backup", "run")
		instance := awstest.Start(t, cluster.Machine(), awsrole.Instance)
		s.Env = append(instance.Environ(), "ATOLL_BACKUP_CREDENTIALS=web-identity")
		s.Stop()
		s.Restart()
		s.AwaitStatusProblem(`backup_failing .*AWS_WEB_IDENTITY_TOKEN_FILE is not set`)
		s.AwaitReply(s.token, "SET k v", "OK")
		if instance.Requests() > 0 {
			t.Error("the instance's metadata service was asked")
		}

		for _, key := range []string{"--backup-access-key", "--backup-secret-key", "--backup-secret-key-file"} {
			p := cluster.NewProcess(t, "server", "--backup-credentials", "instance", key, "a")
			p.Env = instance.Environ()
			p.Start()
			p.WaitFailure("must not be set while backup-credentials is instance")
		}
	})
}
