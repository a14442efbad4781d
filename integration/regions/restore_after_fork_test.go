package regions

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// forkBed is a group whose log forks. The node loser takes writes that the group abandons, and later leads again. Each write to the
// namespace shop creates a key.
type forkBed struct {
	t             *testing.T
	meta          *cluster.Process // The metadata node that the operator uses.
	loser, winner *cluster.Process
	token, place  string
	moments       []forkMoment

	cut, replace, heal, leadAgain func()
	quietTime                     time.Duration // How long the winner stays in sync after the first moment.
	loserContinues                bool          // Whether the loser takes writes after it was replaced.
}

// forkMoment is a point in time, with the keys that the group has kept of that time.
type forkMoment struct{ at, keys string }

func forkByPromotion(b *forkBed, shape cluster.Shape) {
	shape.Groups = []int{1}
	r := cluster.StartRegions(b.t, shape)
	b.meta = r.East.Metas[0]
	b.loser = r.East.Groups[0][0]
	b.winner = r.West.Groups[0][0]
	b.loserContinues = true
	b.cut = func() {
		r.Cut()
		b.succeed("ns create abandoned --wait 0s")
	}
	b.replace = func() {
		b.meta = r.West.Metas[0]
		b.succeed("region promote --accept-loss")
	}
	b.heal = r.Heal
	b.leadAgain = func() {
		b.succeed("region switch east")
		b.meta = r.East.Metas[0]
	}
}

func forkByFailover(b *forkBed, shape cluster.Shape) {
	shape.Groups = []int{2}
	c := cluster.Start(b.t, shape)
	nodes := c.Groups[0].Nodes
	b.meta = c.Metas[0]
	b.loser = c.Groups[0].Primary()
	b.winner = nodes[1-slices.Index(nodes, b.loser)]
	b.cut = func() { cluster.SetLinks(nodes[:1], nodes[1:], machinetest.Hangs) }
	b.replace = b.loser.Kill
	b.heal = func() {
		cluster.SetLinks(nodes[:1], nodes[1:], machinetest.Works)
		b.loser.Start()
	}
	b.leadAgain = func() { b.meta.SwitchOverTo(cluster.FlagValue(b.loser.Args, "--node-id")) }
}

func forkByForce(b *forkBed, shape cluster.Shape) {
	forkByFailover(b, shape)
	b.meta.DisableFailover()
	b.succeed("group update 1 --min-insync 1")
	b.quietTime = 70 * time.Second
	b.cut = b.winner.Kill
	b.replace = func() {
		b.loser.Kill()
		b.winner.Start()
		b.succeed("group set-primary 1 --accept-loss " + cluster.FlagValue(b.winner.Args, "--node-id"))
	}
}

func (b *forkBed) succeed(command string) {
	b.t.Helper()
	b.meta.RetryUntil(command, func(context.Context) error {
		if _, stderr, err := b.meta.CLI(strings.Fields(command)...); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}

func (b *forkBed) do(p *cluster.Process, command string, args ...any) {
	b.t.Helper()
	p.RetryUntil(fmt.Sprint(command, args), func(ctx context.Context) error {
		_, err := p.Do(ctx, b.token, append([]any{command}, args...)...)
		return err
	})
}

func (b *forkBed) noteMoment(keys string) {
	b.moments = append(b.moments, forkMoment{cluster.MomentBetween().Format(time.RFC3339Nano), keys})
}

// settle lets the simulated time run until saves are made, backups are assigned, and the log is archived.
func (b *forkBed) settle() { time.Sleep(8 * time.Second) }

func (b *forkBed) backUp() {
	if b.place != "" {
		b.succeed("backup run")
	}
}

// fork writes through the loser and the winner. Unless winnerArchives is set, the backup destination is out of reach while the winner leads.
func (b *forkBed) fork(winnerArchives bool) {
	b.token = b.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "shop", Durability: "async"})
	b.backUp()
	b.settle()
	b.do(b.loser, "SET", "a", 1)
	b.noteMoment("a")
	time.Sleep(b.quietTime)
	b.do(b.loser, "SET", "b", 1)
	b.do(b.winner, "GET", "b")
	b.noteMoment("a b")

	b.cut()
	b.do(b.loser, "SET", "lost", 1)
	cluster.Save(b.t, b.loser) // Only a full sync removes the write now.
	b.backUp()
	b.noteMoment("a b")
	b.do(b.loser, "SET", "lost", 2)
	b.settle()
	if !winnerArchives {
		cluster.Must(b.t, os.Rename(b.place, b.place+".away"))
	}

	b.replace()
	b.do(b.winner, "SET", "c", 1)
	b.noteMoment("a b c")
	for i := range 10 { // The kept log is the longer one, so indexes alone don't show the fork.
		b.do(b.winner, "SET", "d", i)
	}
	if b.loserContinues {
		b.do(b.loser, "SET", "lost", 3)
	}
	b.settle()
	b.heal()
	b.do(b.loser, "GET", "d")
	b.leadAgain()
	if !winnerArchives {
		b.winner.Kill()
		cluster.Must(b.t, os.Rename(b.place+".away", b.place))
	}
	b.settle()
}

func (b *forkBed) requireKeys(p *cluster.Process, token string, m forkMoment) {
	b.t.Helper()
	var keys []string
	client := p.Redis(token)
	p.RetryUntil("listing the keys", func(ctx context.Context) (err error) {
		keys, err = client.Keys(ctx, "*").Result()
		return err
	})
	slices.Sort(keys)
	if got := strings.Join(keys, " "); got != m.keys {
		b.t.Errorf("the restore to %s has the keys %q, want %q", m.at, got, m.keys)
	}
}

// checkRestores restores every moment in place. The first ones, as many as required, must not be refused.
func (b *forkBed) checkRestores(required int) {
	b.t.Helper()
	for i, m := range b.moments {
		b.do(b.loser, "SET", "today", 1)
		_, stderr, err := b.meta.CLI("ns", "restore", "shop", "--at", m.at)
		if err == nil {
			b.requireKeys(b.loser, b.token, m)
			continue
		}
		if i < required || !strings.Contains(stderr, "can't be restored") {
			b.t.Errorf("restore to moment %d: %v: %s", i, err, stderr)
		}
		b.do(b.loser, "GET", "today")
	}
}

// checkFetches is like checkRestores, for the whole cluster.
func (b *forkBed) checkFetches(required int) {
	b.t.Helper()
	for i, m := range b.moments {
		dir := filepath.Join(b.t.TempDir(), "fetched")
		_, stderr, err := b.meta.CLI("backup", "fetch", b.place, dir, "--at", m.at)
		if err != nil {
			if i < required || cluster.ExitCode(err) != exitIncomplete {
				b.t.Errorf("fetch of moment %d: %v: %s", i, err, stderr)
			}
			continue
		}
		p := cluster.StartServer(b.t, "--from", dir)
		b.requireKeys(p, b.token, m)
		if list := p.MustCLI("ns", "list"); strings.Contains(list, "abandoned") {
			b.t.Errorf("the fetch of moment %d has abandoned metadata: %s", i, list)
		}
		p.Kill()
	}
}

// A restore by time has what the group has kept of that time, or is refused, after each kind of fork and from each source.
func TestRestoreAfterFork(t *testing.T) {
	t.Parallel()
	const all = 4
	for _, kind := range []struct {
		name  string
		start func(*forkBed, cluster.Shape)
		known int // The number of moments that can be restored without the winner's log.
	}{
		{"promotion", forkByPromotion, 3},
		{"failover", forkByFailover, 1},
		{"force", forkByForce, 1},
	} {
		run := func(source string, withBackups bool, body func(*forkBed)) {
			t.Run(kind.name+" from "+source, func(t *testing.T) {
				t.Parallel()
				simulation.Run(t, func(t *testing.T) {
					b := &forkBed{t: t}
					var shape cluster.Shape
					if withBackups {
						shape.Args = []string{"--backup-log-every", "1s", "--auto-saves-every", "0"}
						b.place = t.TempDir()
					}
					kind.start(b, shape)
					if withBackups {
						b.succeed("backup schedule --every 24h --to " + b.place)
					}
					body(b)
				})
			})
		}
		run("saves", false, func(b *forkBed) {
			b.fork(true)
			b.checkRestores(all)
			b.meta.Reshard("shop", 2)
			b.checkRestores(all)
			b.winner.Kill()
			b.checkRestores(kind.known)
		})
		run("backups", true, func(b *forkBed) {
			b.fork(true)
			b.checkFetches(all)
			b.checkRestores(all)
		})
		run("backups with a gap", true, func(b *forkBed) {
			b.fork(false)
			b.checkFetches(kind.known)
			b.checkRestores(kind.known)
		})
	}
}

// The former region makes the last backup, because the promoted one is lost before it has made any.
func TestNewestBackupAfterPromotion(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		operator := cluster.NewProcess(t, "meta")
		backupKey := strings.TrimSpace(operator.MustCLI("backup", "key"))
		metaKey := filepath.Join(t.TempDir(), "key")
		cluster.Must(t, os.WriteFile(metaKey, []byte(operator.MustCLI("backup", "key")), 0o600))
		b := &forkBed{t: t, place: t.TempDir()}
		forkByPromotion(b, cluster.Shape{Args: []string{"--backup-log-every", "1s", "--backup-key", backupKey}})
		b.token = b.meta.CreateNamespace("shop")
		b.succeed("backup schedule --every 24h --meta-key-file " + metaKey + " --to " + b.place)
		names := func() []string {
			paths, err := filepath.Glob(filepath.Join(b.place, "backups", "*"))
			cluster.Must(t, err)
			return paths
		}
		newest := func() string {
			name, _, _ := strings.Cut(filepath.Base(slices.Max(names())), ".json")
			return name
		}
		b.backUp()
		b.settle()
		kept := newest()
		b.cut()
		b.do(b.loser, "SET", "lost", 1)
		b.backUp()
		abandoned, count := newest(), len(names())
		b.replace()
		b.do(b.winner, "SET", "c", 1)
		b.settle()
		for _, path := range names()[count:] {
			cluster.Must(t, os.Remove(path))
		}

		if shown := b.meta.MustCLI("backup", "show"); !strings.Contains(shown, kept) {
			t.Errorf("backup show chooses %s, want %s", shown, kept)
		}
		b.winner.Kill()
		_, note, err := operator.CLI("meta", "restore", b.place, "--backup-key", backupKey, "--meta-key-file", metaKey, "--region", "west",
			"--floor", "90000000", "--data-dir", operator.Dir, "--cluster-addr", operator.ClusterAddr, "--http-addr", operator.HTTPAddr)
		if err != nil || !strings.Contains(note, kept) {
			t.Errorf("meta restore: %v: %s, want the backup %s", err, note, kept)
		}
		b.requireKeys(cluster.StartServer(t, "--from", b.place, "--backup-key", backupKey), b.token, forkMoment{"the end", "c"})
		dir := filepath.Join(t.TempDir(), "fetched")
		operator.CommandNotes("took this destination over", "backup", "fetch", b.place, dir, "--backup-key", backupKey, "--name", abandoned)
		b.requireKeys(cluster.StartServer(t, "--from", dir), b.token, forkMoment{abandoned, "lost"})
	})
}
