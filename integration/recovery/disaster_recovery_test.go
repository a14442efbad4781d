package recovery

import (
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
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// startFetched starts a server from a fetch, which must be complete.
func startFetched(t *testing.T, place string, args ...string) *cluster.Process {
	t.Helper()
	f := cluster.FetchBackup(t, place, args...)
	if f.Code != 0 {
		t.Fatalf("the fetch ends with %+v", f)
	}
	return cluster.StartServer(t, "--from", f.Directory)
}

// wantKeys requires that a token sees exactly these keys.
func wantKeys(t *testing.T, p *cluster.Process, token string, want ...string) {
	t.Helper()
	got, err := p.Redis(token).Keys(t.Context(), "*").Result()
	if slices.Sort(got); err != nil || !slices.Equal(got, want) {
		t.Errorf("the keys are %q, %v; want %q", got, err, want)
	}
}

// A point-in-time restore has the namespaces and tokens of that time, not those of the backup or later ones.
func TestFetchHasTheMetadataOfTheMoment(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := cluster.StartBackedUp(t)
		early, idle := b.NewToken(), b.NewToken()
		b.BackUp()
		late := b.CreateNamespace("late")
		b.Set(late, "first")
		b.MustCLI("token", "revoke", "acme", early.ID, "--wait", "30s")
		at := cluster.MomentBetween()
		b.Set(late, "second")
		b.MustCLI("ns", "delete", "late", "--now", "--wait", "30s")
		last := b.CreateNamespace("last")
		b.Set(last, "third")
		b.MustCLI("token", "revoke", "acme", idle.ID, "--wait", "30s") // No log entry follows this change.
		end := cluster.MomentBetween()
		b.FetchAt(end)
		b.Kill()

		f := b.Fetch("--at", at.Format(time.RFC3339Nano))
		if f.Code != 0 || !f.ReachedAt.Equal(at) {
			t.Fatalf("the fetch of %v: %+v", at, f)
		}
		then := cluster.StartServer(t, "--from", f.Directory)
		wantKeys(t, then, late, "first")
		wantKeys(t, then, idle.Secret, "before")
		cluster.WantRefused(t, then, "a token that was revoked before the point in time", early.Secret)
		cluster.WantRefused(t, then, "a token that was made after the point in time", last)
		then.Kill()

		if f = b.Fetch(); f.Code != 0 || f.ReachedAt.Before(end) {
			t.Fatalf("the fetch up to the end, after %v: %+v", end, f)
		}
		newest := cluster.StartServer(t, "--from", f.Directory)
		wantKeys(t, newest, last, "third")
		cluster.WantRefused(t, newest, "a token that was revoked on an idle cluster", idle.Secret)
		cluster.WantRefused(t, newest, "the token of a deleted namespace", late)

		objects, err := filepath.Glob(filepath.Join(b.Place, "metadata", "*"))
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
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := cluster.StartBackedUp(t)
		replica := b.StartDataNode(b.Args...)
		id := awaitBackupReplica(b.Process, replica)
		token := b.NewToken()
		b.BackUp()
		if all, err := b.Admin().Backups(t.Context()); err != nil || all.State.Node != id {
			t.Fatalf("the replica doesn't make the backups: %+v, %v", all.State, err)
		}
		b.FetchAt(cluster.MomentBetween()) // This works on a replica too, which knows that the cluster is idle.
		replica.Kill()
		_, _, _ = b.CLI("token", "revoke", "acme", token.ID, "--wait", "0s")
		cluster.WaitFor(t, func() bool {
			_, err := b.Do(t.Context(), token.Secret, "DBSIZE")
			return err != nil
		})
		at := cluster.MomentBetween()
		_, _, _ = b.CLI("ns", "delete", "acme", "--wait", "0s")
		then := cluster.StartServer(t, "--from", b.FetchAt(at).Directory)
		wantKeys(t, then, b.Acme, "before")
		cluster.WantRefused(t, then, "a token that was revoked between two nodes", token.Secret)
	})
}

// A fetch that can't reach the requested time says so, and exits with an error.
func TestFetchReportsWhatIsMissing(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := cluster.StartBackedUp(t)
		gone := b.CreateNamespace("gone")
		b.Set(gone, "k")
		b.BackUp()
		b.MustCLI("ns", "delete", "gone", "--now", "--wait", "30s")
		b.WaitLog("purged a deleted namespace")
		var moments []time.Time
		for i := range 3 { // Each round archives one log part.
			b.Set(b.Acme, fmt.Sprint("k", i))
			moments = append(moments, cluster.MomentBetween())
			b.FetchAt(moments[i])
		}
		b.Kill()
		want := func(what string, f cluster.Fetched, code int, says string) {
			t.Helper()
			if f.Code != code || !strings.Contains(f.Stderr, says) {
				t.Errorf("%s: exit code %d and %q, want %d and %q", what, f.Code, f.Stderr, code, says)
			}
		}
		want("the future", b.Fetch("--at", time.Now().Add(time.Hour).Format(time.RFC3339)), 1, "in the future")
		want("after the end", b.Fetch("--at", "now"), 5, "has writes only up to")

		stdout, stderr, err := b.CLI(append([]string{"backup", "fetch", b.Place, filepath.Join(t.TempDir(), "x")}, b.Keys...)...)
		head, _, _ := strings.Cut(stdout, "\n")
		if err != nil || strings.Join(strings.Fields(head), " ") != "NAME MADE FILES BYTES DIRECTORY" || !strings.Contains(stderr, "the point in time reached is 20") {
			t.Errorf("a plain fetch: %v\n%s%s", err, stdout, stderr)
		}
		named := b.Fetch("--name", strings.Fields(stdout)[5])
		wantKeys(t, cluster.StartServer(t, "--from", named.Directory), b.Acme, "before")

		parts, err := filepath.Glob(filepath.Join(b.Place, "log", "*"))
		cluster.Must(t, err)
		middle := parts[len(parts)-2]
		cluster.Must(t, os.Remove(middle))
		gap := b.Fetch()
		want("a gap", gap, 5, "is missing")
		if gap.ReachedAt.After(moments[1]) {
			t.Errorf("with a gap before %v it claims %v", moments[1], gap.ReachedAt)
		}
		wantKeys(t, cluster.StartServer(t, "--from", gap.Directory), b.Acme, "before", "k0")
		cluster.Must(t, os.WriteFile(middle, []byte("damaged"), 0o600))
		want("a damaged part", b.Fetch(), 5, filepath.Base(middle))

		cluster.Must(t, os.RemoveAll(filepath.Join(b.Place, "metadata")))
		logAlone := b.Fetch("--at", gap.ReachedAt.Format(time.RFC3339Nano))
		want("no metadata", logAlone, 5, "only up to")
		cluster.WantRefused(t, cluster.StartServer(t, "--from", logAlone.Directory), "the token of a namespace that the log has purged", gone)
	})
}

// After a rollback of the data directory, log indexes are reused for other entries. The log that was archived before the
// rollback must not be applied to a backup from after it.
func TestLogFromBeforeARollback(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := cluster.StartBackedUp(t)
		b.BackUp()
		live := b.CopyDirectory()
		// Each branch begins an epoch, whose number is a metadata revision. These changes give the first branch the
		// higher epoch.
		// They must be archived, because no time can be restored within a gap of the archive in which tokens have changed.
		b.Restart()
		b.FetchAt(cluster.MomentBetween())
		for range 10 {
			b.NewToken()
		}
		b.FetchAt(cluster.MomentBetween())
		b.CopyDirectory()("a1", "a2", "a3", "a4", "a5", "a6")
		b.FetchAt(cluster.MomentBetween())
		b.Stop()
		live("b1")
		b.WaitLog("the archived log is ahead of the primary's")
		b.CommandSucceeds("backup", "run")
		b.Kill()
		wantKeys(t, startFetched(t, b.Place, b.Keys...), b.Acme, "b1", "before")
	})
}

// The cluster is lost after a rollback of its data directory, and before its next backup. The archived log continues an
// older backup than the newest, and the two branches have given the same id to different namespaces.
func TestNewestBackupOfAnotherBranch(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b := cluster.StartBackedUp(t)
		b.BackUp()
		live := b.CopyDirectory()
		b.Restart()
		b.AwaitReply(b.Acme, "SET a1 v", "OK")
		first := b.CreateNamespace("first")
		b.MustCLI("backup", "run")
		firstEnd := cluster.MomentBetween()
		b.FetchAt(firstEnd)
		b.Stop()
		manifests := func() []string {
			names, err := filepath.Glob(filepath.Join(b.Place, "backups", "*"))
			cluster.Must(t, err)
			return names
		}
		ofFirstLife := manifests()
		live("b1", "b2", "b3")
		second := b.CreateNamespace("second")
		b.Set(second, "secret")
		at := cluster.MomentBetween()
		b.FetchAt(at)
		b.Kill()
		for _, name := range manifests()[len(ofFirstLife):] {
			cluster.Must(t, os.Remove(name))
		}

		if f := b.Fetch("--at", firstEnd.Format(time.RFC3339Nano)); f.Code == 0 {
			t.Errorf("a point in time of the first life, whose log is replaced: %+v", f)
		}
		if f := b.Fetch("--at", at.Format(time.RFC3339Nano)); f.Code != 0 {
			t.Errorf("a point in time of the second life: %+v", f)
		}
		p := startFetched(t, b.Place, b.Keys...)
		wantKeys(t, p, b.Acme, "b1", "b2", "b3", "before")
		wantKeys(t, p, second, "secret")
		cluster.WantRefused(t, p, "the token of the first life's namespace", first)

		for _, name := range ofFirstLife[:len(ofFirstLife)-1] {
			cluster.Must(t, os.Remove(name))
		}
		f := b.Fetch()
		if f.Code != 5 || !strings.Contains(f.Stderr, "doesn't continue from") {
			t.Fatalf("without an earlier backup: %+v", f)
		}
		wantKeys(t, cluster.StartServer(t, "--from", f.Directory), b.Acme, "a1", "before")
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
		f := cluster.FetchBackup(t, place)
		if f.Code != 5 || !slices.Equal(f.Unknown, []uint64{11}) || !strings.Contains(f.Stderr, "ids 11 ") {
			t.Fatalf("the fetch: %+v", f)
		}
		p := cluster.StartServer(t, "--from", f.Directory)
		wantKeys(t, p, acme, "after", "before")
		p.MustCLI("ns", "rename", "adopted-11", "late", "--wait", "30s")
		p.MustCLI("token", "create", "late", "--secret", "a-new-token-of-late", "--wait", "30s")
		wantKeys(t, p, "a-new-token-of-late", "orphan")
		if id := cluster.InfoNumber(t, p, p.CreateNamespace("new"), "namespace_id"); id <= 11 {
			t.Errorf("a new namespace has the id %d", id)
		}

		names, err := filepath.Glob(filepath.Join(place, "backups", "*.json"))
		cluster.Must(t, err)
		wantKeys(t, startFetched(t, place, "--name", strings.TrimSuffix(filepath.Base(names[0]), ".json")), acme, "before")
	})
}
