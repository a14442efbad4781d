package recovery

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestSave saves a cluster under write load, and starts a new cluster from the save. The new cluster has the saved
// data, never reuses an id, and can run alongside the old one.
func TestSave(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t, "--delete-grace", "1h")
		d := s.StartDataNode()
		d.WaitReady()
		ctx := t.Context()
		acme, graced, gone := s.CreateNamespace("acme"), s.CreateNamespace("graced"), s.CreateNamespace("gone")
		revoked, err := s.Admin().CreateToken(ctx, "acme", adminapi.CreateToken{}, adminapi.WaitApplied(cluster.ReadyWait))
		cluster.Must(t, err)
		for _, token := range []string{acme, graced, gone, revoked.Token.Secret} {
			s.Answers(token, "SET k v", "OK")
		}
		ids := map[string]uint64{"acme": cluster.InfoNumber(t, s, acme, "namespace_id"), "gone": cluster.InfoNumber(t, s, gone, "namespace_id")}
		s.MustCLI("ns", "update", "acme", "--label", "env=prod", "--wait", "60s")
		s.MustCLI("token", "revoke", "acme", revoked.Token.ID, "--wait", "60s")
		s.MustCLI("ns", "delete", "graced", "--wait", "60s")
		d.AwaitReply(gone, "GET k", "v")
		replica := cluster.Save(t, d) // This save still has the namespace "gone".
		d.Stop()                      // The tombstone stays while a node is down.
		s.MustCLI("ns", "delete", "gone", "--now", "--wait", "0s")

		var written atomic.Int64
		var writer sync.WaitGroup
		writing, stop := context.WithCancel(ctx)
		defer stop()
		c := s.Redis(acme)
		writer.Go(func() {
			for i := int64(0); writing.Err() == nil; i++ {
				if err := c.Set(ctx, fmt.Sprintf("w%d", i), i, 0).Err(); err != nil {
					t.Error(err)
					return
				}
				written.Store(i + 1)
			}
		})
		cluster.WaitFor(t, func() bool { return written.Load() >= 500 })
		before := written.Load()
		dir := cluster.Save(t, s)
		after := written.Load() + 1
		stop()
		writer.Wait()
		s.Answers(acme, "SET after v", "OK")
		floor := cluster.InfoNumber(t, s, s.AdminToken(), "view_revision")
		oldAdmin := s.AdminToken()
		s.Stop()
		sums := sumsOf(t, dir)

		p := cluster.StartServer(t, "--from", dir)
		p.RequireReplies(acme, "MGET k after", "[v <nil>]")
		n, err := p.Redis(acme).DBSize(ctx).Result()
		cluster.Must(t, err)
		if n-1 < before || n-1 > after {
			t.Errorf("%d of the keys that a writer wrote, who had done %d before the save and %d after it", n-1, before, after)
		}
		for i := range 200 { // DBSIZE has shown that the rest is there.
			p.RequireReplies(acme, fmt.Sprint("GET w", i), fmt.Sprint(i))
		}
		cluster.WantRefused(t, p, "a revoked token", revoked.Token.Secret)
		cluster.WantRefused(t, p, "the token of a purged namespace", gone)
		cluster.WantRefused(t, p, "the token of a namespace in its grace period", graced)
		if id := cluster.InfoNumber(t, p, acme, "namespace_id"); id != ids["acme"] {
			t.Errorf("acme has id %d, and had %d", id, ids["acme"])
		}
		if out := p.MustCLI("ns", "list", "--label", "env=prod"); !strings.Contains(out, "acme") || strings.Contains(out, "gone") {
			t.Errorf("namespaces:\n%s", out)
		}
		p.MustCLI("ns", "undelete", "graced", "--secret", "a-secret-of-what-is-back", "--wait", "60s")
		p.RequireReplies("a-secret-of-what-is-back", "GET k", "v")
		for _, token := range []string{oldAdmin, p.AdminToken()} {
			p.Answers(token, "NAMESPACE GET *", "[")
		}
		again := p.CreateNamespace("gone")
		if id := cluster.InfoNumber(t, p, again, "namespace_id"); id <= ids["gone"] || id <= floor-2 { // The save's view is slightly older.
			t.Errorf("id %d, when %d and revision %d were handed out", id, ids["gone"], floor)
		}
		p.RequireReplies(again, "DBSIZE", "0")
		if out := p.MustCLI("audit", "list"); !strings.Contains(out, "begin-from-save") {
			t.Errorf("the audit says nothing of the save:\n%s", out)
		}
		p.MustCLI("audit", "verify")

		r := p.StartDataNode()
		r.WaitReady()
		r.AwaitReply(acme, "DBSIZE", fmt.Sprint(n))
		r.Stop()

		// A restart with the same --from keeps the directory's current data.
		p.Answers(acme, "SET later v", "OK")
		p.Stop()
		p.Restart()
		p.RequireReplies(acme, "GET later", "v")
		p.Stop()
		if out := p.MustCLI("debug", "verify", "--data-dir", p.Dir); !strings.Contains(out, "data:") {
			t.Errorf("debug verify: %s", out)
		}
		refuses(p, t, "was made from another save", "--from", replica)
		if got := sumsOf(t, dir); got != sums {
			t.Errorf("the save was changed:\n%s\nit was\n%s", got, sums)
		}

		// The saved cluster keeps working, and has a different cluster id.
		s.Restart()
		s.RequireReplies(acme, "GET after", "v")
		q := cluster.StartServer(t, "--from", replica)
		q.RequireReplies(gone, "GET k", "v")
		first, err := s.Admin().Cluster(ctx)
		cluster.Must(t, err)
		other, err := q.Admin().Cluster(ctx)
		cluster.Must(t, err)
		if first.ClusterID == other.ClusterID {
			t.Errorf("both are cluster %s", other.ClusterID)
		}
	})
}

// sumsOf returns a digest of each file below a directory.
func sumsOf(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	cluster.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		fmt.Fprintf(&b, "%s %x\n", path, sha256.Sum256(data))
		return err
	}))
	return b.String()
}

// refuses starts the process with other arguments, and requires that it exits with an error whose log contains why.
func refuses(p *cluster.Process, t *testing.T, why string, args ...string) {
	t.Helper()
	old := p.Args
	p.Args = args
	p.Start()
	p.Args = old
	select {
	case <-p.Exited:
		if log := p.Log(); p.ExitErr == nil || !strings.Contains(log, why) {
			t.Errorf("with %v it ends with %v, and says\n%s\nwant %q", args, p.ExitErr, cluster.Tail(log), why)
		}
	case <-time.After(cluster.ReadyWait):
		t.Errorf("with %v it runs", args)
		p.Kill()
	}
}

// A missing or corrupted save is refused before anything is created. An interrupted start from a save starts over.
func TestSaveIsChecked(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.RunBoth(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		ctx := t.Context()
		acme := s.CreateNamespace("acme")
		_, err := s.Do(ctx, acme, "SET", "k", strings.Repeat("v", 5000))
		cluster.Must(t, err)
		if _, err := s.Do(ctx, acme, "BGSAVE"); err == nil || !strings.Contains(err.Error(), "admin permission") {
			t.Errorf("a tenant saves: %v", err)
		}
		s.RequireReplies(s.AdminToken(), "SAVE", "OK")
		dir := cluster.Save(t, s)
		p := cluster.NewProcess(t, "server")
		nothing := func() {
			t.Helper()
			if _, err := os.Stat(p.Dir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("it has made %s: %v", p.Dir, err)
			}
		}
		refuses(p, t, "there is no", "--from", t.TempDir())
		refuses(p, t, "give one of them", "--from", dir, "--join", s.ClusterAddr)
		nothing()
		tables, err := filepath.Glob(filepath.Join(dir, "pebble", "*.sst"))
		cluster.Must(t, err)
		for _, path := range []string{filepath.Join(dir, "save.json"), filepath.Join(dir, "view.base"), tables[len(tables)-1]} {
			data, err := os.ReadFile(path)
			cluster.Must(t, err)
			bad := append([]byte(nil), data...)
			bad[len(bad)/3] ^= 4
			cluster.Must(t, os.Remove(path)) // The sstable is a hard link to the node's own file.
			cluster.Must(t, os.WriteFile(path, bad, 0o600))
			refuses(p, t, filepath.Base(path), "--from", dir)
			cluster.Must(t, os.Remove(path))
			refuses(p, t, filepath.Base(path), "--from", dir)
			cluster.Must(t, os.WriteFile(path, data, 0o600))
			nothing()
		}
		s.Stop()
		refuses(s, t, "already holds a node's data", "--from", dir)

		// Whenever the server is killed, its next start either begins the restore again or finds it complete.
		rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
		for range 8 {
			p.Args = []string{"--from", dir}
			p.Start()
			time.Sleep(time.Duration(rng.IntN(150)) * time.Millisecond) // Kill it at a random step.
			p.Kill()
		}
		p.Restart()
		p.RequireReplies(acme, "STRLEN k", "5000")
		p.Stop()
		// Without --from, a half-finished restore is refused.
		cluster.Must(t, os.WriteFile(filepath.Join(p.Dir, "RESTORING"), nil, 0o600))
		cluster.Must(t, os.RemoveAll(filepath.Join(p.Dir, "meta")))
		refuses(p, t, "was interrupted")
		if out, _, err := p.CLI("debug", "verify", "--data-dir", p.Dir); err == nil || !strings.Contains(out, "was interrupted") {
			t.Errorf("debug verify: %v\n%s", err, out)
		}
		p.Restart()
		p.RequireReplies(acme, "STRLEN k", "5000")
	})
}
