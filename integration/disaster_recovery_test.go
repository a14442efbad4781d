package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// backedUp is a server that makes encrypted backups in a directory.
type backedUp struct {
	*cluster.Process
	t     *testing.T
	place string
	keys  []string // The flags that are needed to read the backups.
	acme  string   // The token of a namespace that is in the backup, with the key "before".
}

func startBackedUp(t *testing.T) *backedUp {
	t.Helper()
	b := &backedUp{t: t, place: t.TempDir(), keys: []string{"--backup-key", newBackupKey(t)}}
	b.Process = cluster.StartServer(t, append([]string{"--backup-log-every", "1s"}, b.keys...)...)
	b.acme = b.CreateNamespace("acme")
	b.set(b.acme, "before")
	return b
}

func (b *backedUp) backUp() {
	b.t.Helper()
	b.MustCLI("backup", "schedule", "--to", b.place, "--every", "24h")
	b.MustCLI("backup", "run")
}

func (b *backedUp) set(token, key string) {
	b.t.Helper()
	answers(b.Process, token, "SET "+key+" v", "OK")
}

// createToken returns a new token of acme.
func (b *backedUp) createToken() adminapi.CreatedToken {
	b.t.Helper()
	out, err := b.Admin().CreateToken(b.t.Context(), "acme", adminapi.CreateToken{}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(b.t, err)
	return out.Token
}

// fetched is the outcome of atoll backup fetch.
type fetched struct {
	ReachedAt time.Time `json:"reached_at"`
	Unknown   []uint64  `json:"unknown_namespaces"`
	Directory string    `json:"directory"`
	code      int
	stderr    string
}

func fetchBackup(t *testing.T, place string, args ...string) (f fetched) {
	t.Helper()
	stdout, stderr, err := cluster.NewProcess(t, "server").CLI(append([]string{"backup", "fetch", place, filepath.Join(t.TempDir(), "fetched"), "--output", "json"}, args...)...)
	f.code = cluster.ExitCode(err)
	f.stderr = stderr
	if stdout != "" {
		cluster.Must(t, json.Unmarshal([]byte(stdout), &f))
	}
	return f
}

// startFetched starts a server from a fetch, which must be complete.
func startFetched(t *testing.T, place string, args ...string) *cluster.Process {
	t.Helper()
	f := fetchBackup(t, place, args...)
	if f.code != 0 {
		t.Fatalf("the fetch ends with %+v", f)
	}
	return cluster.StartServer(t, "--from", f.Directory)
}

func (b *backedUp) fetch(args ...string) fetched {
	b.t.Helper()
	return fetchBackup(b.t, b.place, append(args, b.keys...)...)
}

// fetchAt retries a fetch of a point in time until the cluster has archived its log that far.
func (b *backedUp) fetchAt(at time.Time) (f fetched) {
	b.t.Helper()
	b.RetryUntil("archiving the point in time", func(context.Context) error {
		if f = b.fetch("--at", at.Format(time.RFC3339Nano)); f.code != 0 {
			time.Sleep(500 * time.Millisecond) // A fetch is costly, and the log is archived only once a second.
			return errors.New(f.stderr)
		}
		return nil
	})
	return f
}

// wantKeys requires that a token sees exactly these keys.
func wantKeys(t *testing.T, p *cluster.Process, token string, want ...string) {
	t.Helper()
	got, err := p.Redis(token).Keys(t.Context(), "*").Result()
	if slices.Sort(got); err != nil || !slices.Equal(got, want) {
		t.Errorf("the keys are %q, %v; want %q", got, err, want)
	}
}

func wantRefused(t *testing.T, p *cluster.Process, what, token string) {
	t.Helper()
	if _, err := p.Do(t.Context(), token, "DBSIZE"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("%s: %v, want WRONGPASS", what, err)
	}
}

// A point-in-time restore has the namespaces and tokens of that time, not those of the backup or later ones.
func TestFetchHasTheMetadataOfTheMoment(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := startBackedUp(t)
		early, idle := b.createToken(), b.createToken()
		b.backUp()
		late := b.CreateNamespace("late")
		b.set(late, "first")
		b.MustCLI("token", "revoke", "acme", early.ID, "--wait", "30s")
		at := cluster.MomentBetween()
		b.set(late, "second")
		b.MustCLI("ns", "delete", "late", "--now", "--wait", "30s")
		last := b.CreateNamespace("last")
		b.set(last, "third")
		b.MustCLI("token", "revoke", "acme", idle.ID, "--wait", "30s") // No log entry follows this change.
		end := cluster.MomentBetween()
		b.fetchAt(end)
		b.Kill()

		f := b.fetch("--at", at.Format(time.RFC3339Nano))
		if f.code != 0 || !f.ReachedAt.Equal(at) {
			t.Fatalf("the fetch of %v: %+v", at, f)
		}
		then := cluster.StartServer(t, "--from", f.Directory)
		wantKeys(t, then, late, "first")
		wantKeys(t, then, idle.Secret, "before")
		wantRefused(t, then, "a token that was revoked before the point in time", early.Secret)
		wantRefused(t, then, "a token that was made after the point in time", last)
		then.Kill()

		if f = b.fetch(); f.code != 0 || f.ReachedAt.Before(end) {
			t.Fatalf("the fetch up to the end, after %v: %+v", end, f)
		}
		newest := cluster.StartServer(t, "--from", f.Directory)
		wantKeys(t, newest, last, "third")
		wantRefused(t, newest, "a token that was revoked on an idle cluster", idle.Secret)
		wantRefused(t, newest, "the token of a deleted namespace", late)

		objects, err := filepath.Glob(filepath.Join(b.place, "metadata", "*"))
		cluster.Must(t, err)
		for _, name := range objects {
			if !strings.HasSuffix(name, ".age") || strings.Contains(cluster.ReadText(name), "acme") {
				t.Errorf("%s isn't encrypted", name)
			}
		}
	})
}

// A node that takes over the backups also archives the metadata changes from the period when no node made backups.
func TestNewBackupNodeStoresMissedMetadata(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := startBackedUp(t)
		replica := b.StartDataNode(b.Args...)
		id := awaitBackupReplica(b.Process, replica)
		token := b.createToken()
		b.backUp()
		if all, err := b.Admin().Backups(t.Context()); err != nil || all.State.Node != id {
			t.Fatalf("the replica doesn't make the backups: %+v, %v", all.State, err)
		}
		b.fetchAt(cluster.MomentBetween()) // This works on a replica too, which knows that the cluster is idle.
		replica.Kill()
		_, _, _ = b.CLI("token", "revoke", "acme", token.ID, "--wait", "0s")
		cluster.WaitFor(t, func() bool {
			_, err := b.Do(t.Context(), token.Secret, "DBSIZE")
			return err != nil
		})
		at := cluster.MomentBetween()
		_, _, _ = b.CLI("ns", "delete", "acme", "--wait", "0s")
		then := cluster.StartServer(t, "--from", b.fetchAt(at).Directory)
		wantKeys(t, then, b.acme, "before")
		wantRefused(t, then, "a token that was revoked between two nodes", token.Secret)
	})
}

// A fetch that can't reach the requested time says so, and exits with an error.
func TestFetchReportsWhatIsMissing(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := startBackedUp(t)
		gone := b.CreateNamespace("gone")
		b.set(gone, "k")
		b.backUp()
		b.MustCLI("ns", "delete", "gone", "--now", "--wait", "30s")
		b.WaitLog("purged a deleted namespace")
		var moments []time.Time
		for i := range 3 { // Each round archives one log part.
			b.set(b.acme, fmt.Sprint("k", i))
			moments = append(moments, cluster.MomentBetween())
			b.fetchAt(moments[i])
		}
		b.Kill()
		want := func(what string, f fetched, code int, says string) {
			t.Helper()
			if f.code != code || !strings.Contains(f.stderr, says) {
				t.Errorf("%s: exit code %d and %q, want %d and %q", what, f.code, f.stderr, code, says)
			}
		}
		want("the future", b.fetch("--at", time.Now().Add(time.Hour).Format(time.RFC3339)), 1, "in the future")
		want("after the end", b.fetch("--at", "now"), 5, "has writes only up to")

		stdout, stderr, err := b.CLI(append([]string{"backup", "fetch", b.place, filepath.Join(t.TempDir(), "x")}, b.keys...)...)
		head, _, _ := strings.Cut(stdout, "\n")
		if err != nil || strings.Join(strings.Fields(head), " ") != "NAME MADE FILES BYTES DIRECTORY" || !strings.Contains(stderr, "the point in time reached is 20") {
			t.Errorf("a plain fetch: %v\n%s%s", err, stdout, stderr)
		}
		named := b.fetch("--name", strings.Fields(stdout)[5])
		wantKeys(t, cluster.StartServer(t, "--from", named.Directory), b.acme, "before")

		parts, err := filepath.Glob(filepath.Join(b.place, "log", "*"))
		cluster.Must(t, err)
		middle := parts[len(parts)-2]
		cluster.Must(t, os.Remove(middle))
		gap := b.fetch()
		want("a gap", gap, 5, "is missing")
		if gap.ReachedAt.After(moments[1]) {
			t.Errorf("with a gap before %v it claims %v", moments[1], gap.ReachedAt)
		}
		wantKeys(t, cluster.StartServer(t, "--from", gap.Directory), b.acme, "before", "k0")
		cluster.Must(t, os.WriteFile(middle, []byte("damaged"), 0o600))
		want("a damaged part", b.fetch(), 5, filepath.Base(middle))

		cluster.Must(t, os.RemoveAll(filepath.Join(b.place, "metadata")))
		logAlone := b.fetch("--at", gap.ReachedAt.Format(time.RFC3339Nano))
		want("no metadata", logAlone, 5, "only up to")
		wantRefused(t, cluster.StartServer(t, "--from", logAlone.Directory), "the token of a namespace that the log has purged", gone)
	})
}

// copyDirectory stops the server and copies its data directory. Each call of live rolls back to the copy, starts the
// server, and sets keys in acme.
func (b *backedUp) copyDirectory() (live func(keys ...string)) {
	b.Stop()
	copied := filepath.Join(b.t.TempDir(), "copy")
	cluster.Must(b.t, os.CopyFS(copied, os.DirFS(b.Dir)))
	return func(keys ...string) {
		cluster.Must(b.t, errors.Join(os.RemoveAll(b.Dir), os.CopyFS(b.Dir, os.DirFS(copied))))
		b.Restart()
		for _, key := range keys {
			retryForReply(b.Process, b.acme, "SET "+key+" v", "OK")
		}
	}
}

// After a rollback of the data directory, log indexes are reused for other entries. The archived log of the first history
// must not be applied to a backup of the second.
func TestLogOfAnotherHistory(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := startBackedUp(t)
		b.backUp()
		live := b.copyDirectory()
		// Each history begins an epoch, whose number is a metadata revision. These changes give the first history the
		// higher epoch.
		// They must be archived, because no time can be restored within a gap of the archive in which tokens have changed.
		b.Restart()
		b.fetchAt(cluster.MomentBetween())
		for range 10 {
			b.createToken()
		}
		b.fetchAt(cluster.MomentBetween())
		b.copyDirectory()("a1", "a2", "a3", "a4", "a5", "a6")
		b.fetchAt(cluster.MomentBetween())
		b.Stop()
		live("b1")
		b.WaitLog("the archived log is ahead of the primary's")
		commandSucceeds(b.Process, "backup", "run")
		b.Kill()
		wantKeys(t, startFetched(t, b.place, b.keys...), b.acme, "b1", "before")
	})
}

// The cluster is lost after a rollback of its data directory, and before its next backup. The archived log continues an
// older backup than the newest, and the two histories have given the same id to different namespaces.
func TestNewestBackupOfAnotherHistory(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := startBackedUp(t)
		b.backUp()
		live := b.copyDirectory()
		b.Restart()
		retryForReply(b.Process, b.acme, "SET a1 v", "OK")
		first := b.CreateNamespace("first")
		b.MustCLI("backup", "run")
		firstEnd := cluster.MomentBetween()
		b.fetchAt(firstEnd)
		b.Stop()
		manifests := func() []string {
			names, err := filepath.Glob(filepath.Join(b.place, "backups", "*"))
			cluster.Must(t, err)
			return names
		}
		ofFirstLife := manifests()
		live("b1", "b2", "b3")
		second := b.CreateNamespace("second")
		b.set(second, "secret")
		at := cluster.MomentBetween()
		b.fetchAt(at)
		b.Kill()
		for _, name := range manifests()[len(ofFirstLife):] {
			cluster.Must(t, os.Remove(name))
		}

		if f := b.fetch("--at", firstEnd.Format(time.RFC3339Nano)); f.code == 0 {
			t.Errorf("a point in time of the first life, whose log is replaced: %+v", f)
		}
		if f := b.fetch("--at", at.Format(time.RFC3339Nano)); f.code != 0 {
			t.Errorf("a point in time of the second life: %+v", f)
		}
		p := startFetched(t, b.place, b.keys...)
		wantKeys(t, p, b.acme, "b1", "b2", "b3", "before")
		wantKeys(t, p, second, "secret")
		wantRefused(t, p, "the token of the first life's namespace", first)

		for _, name := range ofFirstLife[:len(ofFirstLife)-1] {
			cluster.Must(t, os.Remove(name))
		}
		f := b.fetch()
		if f.code != 5 || !strings.Contains(f.stderr, "doesn't continue from") {
			t.Fatalf("without an earlier backup: %+v", f)
		}
		wantKeys(t, cluster.StartServer(t, "--from", f.Directory), b.acme, "a1", "before")
	})
}

// testdata/place-8e4d95e.tgz is a backup destination that release 8e4d95e wrote. Its backup has the namespace acme (id 9, token acme-token-of-8e4d95e) with the
// key "before". Its log has the key "after" in acme, and the key "orphan" in a namespace that was created after the backup, with id 11.
func TestBackupsOfAnEarlierRelease(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	const acme = "acme-token-of-8e4d95e"
	place := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", "testdata/place-8e4d95e.tgz", "-C", place).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	simulation.Run(t, func(t *testing.T) {
		f := fetchBackup(t, place)
		if f.code != 5 || !slices.Equal(f.Unknown, []uint64{11}) || !strings.Contains(f.stderr, "ids 11 ") {
			t.Fatalf("the fetch: %+v", f)
		}
		p := cluster.StartServer(t, "--from", f.Directory)
		wantKeys(t, p, acme, "after", "before")
		p.MustCLI("ns", "rename", "adopted-11", "late", "--wait", "30s")
		p.MustCLI("token", "create", "late", "--secret", "a-new-token-of-late", "--wait", "30s")
		wantKeys(t, p, "a-new-token-of-late", "orphan")
		if id := number(t, p, p.CreateNamespace("new"), "namespace_id"); id <= 11 {
			t.Errorf("a new namespace has the id %d", id)
		}

		names, err := filepath.Glob(filepath.Join(place, "backups", "*.json"))
		cluster.Must(t, err)
		wantKeys(t, startFetched(t, place, "--name", strings.TrimSuffix(filepath.Base(names[0]), ".json")), acme, "before")
	})
}
