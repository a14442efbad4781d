package migration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// followOnServer runs a test with the namespace acme of a simulated server. It has the keys a, b, c and d.
func followOnServer(t *testing.T, test func(*testing.T, *cluster.Process, *followedNamespace)) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		n := newFollowedNamespace(t, server, server.CreateNamespace("acme"))
		n.do("MSET a 1 b 1 c 1 d 1")
		test(t, server, n)
	})
}

// TestFollowerResumesAtEveryStep kills a first copy, and a run that catches up, after each of their writes.
func TestFollowerResumesAtEveryStep(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		n.do("SELECT 1", "MSET one 1 uno 1", "SELECT 2", "SET two 2")
		n.finish()
		n.do("INCR a", "DEL b", "RENAME c e", "SWAPDB 1 2", "SELECT 1", "FLUSHDB", "SET new 1")
		server.MustCLI("ns", "read-only", "acme", "on")
		for _, start := range []mapTarget{n.target.clone(), {values: n.target.clone().values, checkpoint: "v1 foreign"}} {
			for step, killed := 0, true; killed; step++ {
				n.target = start.clone()
				writes := 0
				n.target.afterWrite = func(string) error {
					writes++
					if writes > step {
						return errFollowerKilled
					}
					return nil
				}
				killed = errors.Is(n.run(), errFollowerKilled)
				n.finish()
			}
		}
		n.finishWith(0, 0)
	})
}

func TestFollowerRepeatsWhatTheTargetLost(t *testing.T) {
	followOnServer(t, func(t *testing.T, _ *cluster.Process, n *followedNamespace) {
		n.finishWith(4, 0)
		replica := n.target.clone()
		n.do("INCR a", "DEL b")
		n.finishWith(1, 0)
		n.do("INCR c")
		n.after("c", func() error {
			n.target = replica
			return follow.ErrTargetLost
		})
		n.finishWith(2, 0)
	})
}

// The target gets a value that is newer than its cursor, and the source then loses that committed write.
func TestFollowerChecksItsHead(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		for _, outcome := range []error{errFollowerKilled, nil} {
			n.finish()
			n.do("INCR a")
			backup := t.TempDir()
			server.Stop()
			server.CopyFiles(backup)
			server.Restart()
			relay, write := n.source, sync.OnceFunc(func() { n.do("INCR a") })
			relay.Host = relayCommands(t, server.RESPAddr, func(cmd redcon.Command) bool {
				if string(cmd.Args[0]) == "DUMP" {
					write()
				}
				return true
			})
			n.after("a", func() error {
				server.Kill()
				server.RestoreFiles(backup)
				server.Restart()
				return outcome
			})
			if err := n.run(func(f *follow.Follower) { f.Dial = relay.Dial }); !errors.Is(err, outcome) {
				t.Fatal(err)
			}
			if resyncs := n.follower.Progress().Resyncs + n.finish().Resyncs; resyncs != 1 {
				t.Errorf("got %d resyncs, want 1", resyncs)
			}
		}
	})
}

// The follower reads a write that only the primary has, and a failover loses it. It connects through a replica.
func TestFollowerDiscardsUncommittedReads(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		index := g.AwaitInSync()
		primary, replica := g.Nodes[index], g.Nodes[(index+1)%3]
		token := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Durability: "async"})
		n := newFollowedNamespace(t, replica, token)
		n.do("MSET a 1 b 1")
		n.finishWith(2, 0)
		n.do("SET a committed")
		var read, failed atomic.Bool
		direct := n.source
		direct.Host = relayCommands(t, primary.RESPAddr, func(cmd redcon.Command) bool {
			switch name := string(cmd.Args[0]); {
			case name == "DUMP" && !read.Swap(true):
				for _, other := range []*cluster.Process{replica, g.Nodes[(index+2)%3]} {
					primary.LinkTo(other).Set(machinetest.Hangs)
					other.LinkTo(primary).Set(machinetest.Hangs)
				}
				primary.Answers(token, "SET a lost", "OK")
			case name == "CHANGES" && read.Load() && !failed.Swap(true):
				primary.Kill()
			}
			return true
		})
		p := n.finish(func(f *follow.Follower) {
			f.Dial = func(ctx context.Context) (*importer.Conn, error) {
				if failed.Load() {
					return n.source.Dial(ctx)
				}
				return direct.Dial(ctx)
			}
		})
		replica.Answers(token, "GET a", "committed")
		if !failed.Load() || p.Values != 1 || p.Resyncs != 0 {
			t.Errorf("got %+v, want one value after a failover", p)
		}
	})
}

func TestFollowerAcrossMovesAndSplits(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta := groups[0].Meta
		n := newFollowedNamespace(t, groups[0].Nodes[0], groups[0].CreateNamespace("acme"))
		n.do("MSET a 1 b 1 c 1 d 1 {b}1 1 {b}2 1 {b}3 1")
		var first adminapi.Shard // It has the key b.
		moveFirst := func() {
			first.Group = 3 - first.Group
			meta.MustCLI("ns", "move", "acme", "--shard", fmt.Sprint(first.ID), "--to", fmt.Sprint(first.Group))
		}
		for i, step := range []struct {
			change func()
			values int64
		}{
			{func() { meta.MustCLI("ns", "move", "acme", "--to", "2") }, 7 + 6},
			{func() { first = meta.Reshard("acme", 4)[0] }, 1 + 5},
			{moveFirst, 1 + 1},
		} {
			n.do("INCR a")
			n.after("a", func() error {
				n.do(fmt.Sprint("DEL {b}", i+1))
				step.change()
				return nil
			})
			n.finishWith(step.values, 1)
		}
		n.do("INCR b")
		n.target.afterWrite = func(key string) error {
			if key == "b" {
				moveFirst()
			}
			return nil
		}
		n.runFails(follow.ErrResyncs)
		n.finishWith(1, 1)
	})
}

func TestFollowerPostponesLargeKeys(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		noise := make([]byte, 1<<20)
		_, _ = rand.Read(noise)
		n.do(fmt.Sprintf("SET large %x", noise))
		checkpoints := 0
		n.target.afterWrite = func(key string) error {
			if key == "large" {
				n.do("APPEND large x")
			}
			if slices.Contains(n.follower.Progress().LargeKeys, "large") {
				checkpoints++
			}
			if checkpoints == 3 {
				return errFollowerKilled
			}
			return nil
		}
		if err := n.run(func(f *follow.Follower) { f.Finish = false }); !errors.Is(err, errFollowerKilled) || n.follower.Progress().Values != 5 {
			t.Fatalf("got %v and %+v, want a single copy of each key", err, n.follower.Progress())
		}
		n.finishWith(1, 0)

		n.do("APPEND large y")
		n.finish(func(f *follow.Follower) {
			f.Freeze = func(context.Context) error { // It takes effect late, and after a silence.
				due := time.Now().Add(3 * time.Second)
				n.target.afterWrite = func(string) error {
					if time.Now().After(due) {
						n.target.afterWrite = nil
						n.do("APPEND large z")
						server.MustCLI("ns", "read-only", "acme", "on")
					}
					return nil
				}
				return nil
			}
		})
		if p := n.follower.Progress(); p.Values != 2 || !strings.HasPrefix(p.String(), "finishing") {
			t.Errorf("got %+v, want a second copy while finishing", p)
		}
	})
}

func TestFollowerRefusals(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		n.do("SELECT 1", "SET hidden 1")
		server.MustCLI("ns", "update", "acme", "--ignore-select", "on")
		if err := n.run(); err == nil || !strings.Contains(err.Error(), "database 1 has keys") {
			t.Errorf("got %v for a database that can't be selected", err)
		}
		server.MustCLI("ns", "update", "acme", "--ignore-select", "off")
		n.after("hidden", func() error {
			_, err := server.Do(t.Context(), n.source.Password, "IMPORT", "BEGIN", "back", "", "0", "HOLD", "REPLACE")
			return err
		})
		n.runFails(follow.ErrImporting)
		if len(n.target.values) != 5 {
			t.Errorf("the target has %q after an import has emptied the source", n.target.values)
		}
	})
}

func TestFollowerWithinRateLimit(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		var lines []string
		for i := range 500 {
			lines = append(lines, fmt.Sprint("INCR k", i))
		}
		n.do(lines...)
		server.MustCLI("ns", "update", "acme", "--limit", "commands_per_second=200")
		cluster.Must(t, n.run())
		if len(n.target.values) != 504 {
			t.Errorf("the target has %d keys, want 504", len(n.target.values))
		}
	})
}

// A key exists during the prune, and expires before the scan. No deletion is logged while an import holds the namespace.
func TestFollowerPrunesKeysThatExpire(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		_, err := server.Do(t.Context(), n.source.Password, "IMPORT", "BEGIN", "i", "", "0", "HOLD", "REPLACE")
		cluster.Must(t, err)
		expiry := time.Now().Add(time.Minute)
		n.do(fmt.Sprint("IMPORT APPLY i 0 1 STRICT 0 3 SET a 1 1 5 SET brief new PXAT ", expiry.UnixMilli()))
		n.target.values["1 brief"] = "old"
		n.after("a", func() error {
			time.Sleep(time.Until(expiry) + time.Second)
			return nil
		})
		cluster.Must(t, n.run(func(f *follow.Follower) { f.RefuseImporting = false }))
		if n.target.values["1 brief"] == "old" {
			t.Error("the target keeps a value that will never expire")
		}
	})
}
