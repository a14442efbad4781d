package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// BackedUp is a server that makes encrypted backups in a directory.
type BackedUp struct {
	*Process
	T     *testing.T
	Place string
	Keys  []string // The flags that are needed to read the backups.
	Acme  string   // The token of a namespace that is in the backup, with the key "before".
}

// BackUp schedules backups, and makes the first one.
func (b *BackedUp) BackUp() {
	b.T.Helper()
	b.MustCLI("backup", "schedule", "--to", b.Place, "--every", "24h")
	b.MustCLI("backup", "run")
}

// Set sets a key to "v".
func (b *BackedUp) Set(token, key string) {
	b.T.Helper()
	b.Answers(token, "SET "+key+" v", "OK")
}

// NewToken returns a new token of acme.
func (b *BackedUp) NewToken() adminapi.CreatedToken {
	b.T.Helper()
	out, err := b.Admin().CreateToken(b.T.Context(), "acme", adminapi.CreateToken{}, adminapi.WaitApplied(ReadyWait))
	Must(b.T, err)
	return out.Token
}

// Fetch is FetchBackup with the server's destination and key.
func (b *BackedUp) Fetch(args ...string) Fetched {
	b.T.Helper()
	return FetchBackup(b.T, b.Place, append(args, b.Keys...)...)
}

// FetchAt retries a fetch of a point in time until the cluster has archived its log that far.
func (b *BackedUp) FetchAt(at time.Time) (f Fetched) {
	b.T.Helper()
	b.RetryUntil("archiving the point in time", func(context.Context) error {
		if f = b.Fetch("--at", at.Format(time.RFC3339Nano)); f.Code != 0 {
			time.Sleep(500 * time.Millisecond) // A fetch is costly, and the log is archived only once a second.
			return errors.New(f.Stderr)
		}
		return nil
	})
	return f
}

// CopyDirectory stops the server and copies its data directory. Each call of live rolls back to the copy, starts the
// server, and sets keys in acme.
func (b *BackedUp) CopyDirectory() (live func(keys ...string)) {
	b.Stop()
	copied := filepath.Join(b.T.TempDir(), "copy")
	Must(b.T, os.CopyFS(copied, os.DirFS(b.Dir)))
	return func(keys ...string) {
		Must(b.T, errors.Join(os.RemoveAll(b.Dir), os.CopyFS(b.Dir, os.DirFS(copied))))
		b.Restart()
		for _, key := range keys {
			b.AwaitReply(b.Acme, "SET "+key+" v", "OK")
		}
	}
}

// StartBackedUp starts a server with a backup key and the namespace acme. It has no schedule before BackUp.
func StartBackedUp(t *testing.T) *BackedUp {
	t.Helper()
	b := &BackedUp{T: t, Place: t.TempDir(), Keys: []string{"--backup-key", NewBackupKey(t)}}
	b.Process = StartServer(t, append([]string{"--backup-log-every", "1s"}, b.Keys...)...)
	b.Acme = b.CreateNamespace("acme")
	b.Set(b.Acme, "before")
	return b
}

// NewBackupKey returns a key from `atoll backup key`.
func NewBackupKey(t *testing.T) string {
	return strings.TrimSpace(NewProcess(t, "server").CommandSucceeds("backup", "key"))
}

// Fetched is the outcome of atoll backup fetch.
type Fetched struct {
	ReachedAt time.Time `json:"reached_at"`
	Unknown   []uint64  `json:"unknown_namespaces"`
	Directory string    `json:"directory"`
	Code      int
	Stderr    string
}

// FetchBackup runs `atoll backup fetch` into a new directory.
func FetchBackup(t *testing.T, place string, args ...string) (f Fetched) {
	t.Helper()
	stdout, stderr, err := NewProcess(t, "server").CLI(append([]string{"backup", "fetch", place, filepath.Join(t.TempDir(), "fetched"), "--output", "json"}, args...)...)
	f.Code = ExitCode(err)
	f.Stderr = stderr
	if stdout != "" {
		Must(t, json.Unmarshal([]byte(stdout), &f))
	}
	return f
}
