package recovery

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var restoreMoments = flag.Int("restore.moments", 12, "how many moments TestRestoreAnyMoment goes back to in the long tier")

// restorePoint returns cluster.MomentBetween as a value of --at.
func restorePoint() string { return cluster.MomentBetween().Format(time.RFC3339Nano) }

// commandLog is what clients have sent to a namespace.
type commandLog []sentCommand

type sentCommand struct {
	db    int
	words []any
	after string // A point in time between this command and the next.
}

// randomCommand returns a deterministic write. It uses few keys, so that each is written often.
func randomCommand(rnd *rand.Rand) (db int, words []any) {
	key := fmt.Sprintf("%s:%d", [...]string{"user", "order"}[rnd.IntN(2)], rnd.IntN(25))
	value, n := strings.Repeat(fmt.Sprint(rnd.Uint32()), 1+rnd.IntN(100)), rnd.IntN(40)
	db = rnd.IntN(2)
	kind := func(of string) string { return of + "-" + key } // Each type has its own keys, to avoid WRONGTYPE.
	switch x := rnd.IntN(100); {
	case x < 1:
		return db, []any{"FLUSHDB"}
	case x < 2:
		return db, []any{"SWAPDB", "0", "1"}
	case x < 12:
		return db, []any{"DEL", kind([...]string{"s", "h", "l", "z", "x", "t"}[rnd.IntN(6)])}
	case x < 20:
		return db, []any{"RENAME", kind("s"), kind("s") + "0"} // which may fail
	case x < 40:
		return db, []any{"SET", kind("s"), value}
	case x < 50:
		return db, []any{"SET", kind("s"), value, "PXAT", 4_000_000_000_000 + int64(n)}
	case x < 65:
		words = []any{"HSET", kind("h")}
		for i := range 1 + n*n { // Some hashes are large.
			words = append(words, fmt.Sprintf("f%d", i), value)
		}
		return db, words
	case x < 75:
		return db, []any{"RPUSH", kind("l"), value, value, n}
	case x < 85:
		return db, []any{"ZADD", kind("z"), n, value, n + 1, "b"}
	case x < 92:
		return db, []any{"SADD", kind("t"), value, n}
	default:
		return db, []any{"XADD", kind("x"), "*", "f", value}
	}
}

// stateOf returns all keys of a namespace's databases, with their expiry times and values.
func stateOf(t *testing.T, c [2]*redis.Client) map[string]string {
	t.Helper()
	state := map[string]string{}
	for db, c := range c {
		for key, value := range dataset.Contents(t, c) {
			state[fmt.Sprint(db, " ", key)] = value
		}
	}
	return state
}

func databases(p *cluster.Process, token string) (c [2]*redis.Client) {
	for db := range c {
		c[db] = p.Redis(token, func(o *redis.Options) { o.DB, o.Protocol = db, 2 })
	}
	return c
}

// TestRestoreAnyMoment restores a namespace to random points in time. It compares each result with a namespace that
// received the same commands up to that time.
func TestRestoreAnyMoment(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seedtest.Seed(t), 2))
		s := cluster.StartServer(t)
		acme, other := databases(s, s.CreateNamespace("acme")), databases(s, s.CreateNamespace("other"))
		awaitScheduledSaves(s, 1)
		var sent commandLog
		send := func(n int) {
			for range n {
				db, words := randomCommand(rnd)
				reply := acme[db].Do(t.Context(), words...).Val() // A command that fails here also fails in the model.
				if words[0] == "XADD" {
					words[2] = reply // The model gets the same id.
				}
				sent = append(sent, sentCommand{db, words, restorePoint()})
				cluster.Must(t, other[db].Set(t.Context(), fmt.Sprint("k", rnd.IntN(100)), rnd.Uint64(), 0).Err())
			}
		}
		send(sizetest.Pick(t, 100, 600))
		s.Answers(s.AdminToken(), "SAVE", "OK")
		send(sizetest.Pick(t, 100, 600))
		others := stateOf(t, other)
		for i := range sizetest.Pick(t, 1, *restoreMoments) {
			last := rnd.IntN(len(sent))
			name := fmt.Sprintf("copy-%d", i)
			s.MustCLI("ns", "restore", "acme", "--at", sent[last].after, "--into", name, "--secret", "the-secret-of-"+name)
			model := sent[:last+1].replay(s, fmt.Sprintf("model-%d", i))
			dataset.WantContents(t, stateOf(t, databases(s, "the-secret-of-"+name)), stateOf(t, model))
		}

		// Restore in place: first only some keys, then all.
		last := rnd.IntN(len(sent))
		now, when := stateOf(t, acme), sent[last].after
		model := sent[:last+1].replay(s, "model")
		then := stateOf(t, model)
		s.MustCLI("ns", "restore", "acme", "--at", when, "--only", "*user:*")
		for place, value := range then {
			if strings.Contains(place, "user:") {
				now[place] = value
			}
		}
		dataset.WantContents(t, stateOf(t, acme), now)
		s.MustCLI("ns", "restore", "acme", "--at", when)
		dataset.WantContents(t, stateOf(t, acme), then)
		s.CommandSucceeds("ns", "unflush", "acme")
		dataset.WantContents(t, stateOf(t, acme), now)
		dataset.WantContents(t, stateOf(t, other), others)
		s.Stop()
		cluster.KillAndVerify(s)
	})
}

// replay sends the commands to a new namespace, and returns clients of its databases.
func (sent commandLog) replay(p *cluster.Process, namespace string) [2]*redis.Client {
	p.T.Helper()
	ctx, token := p.T.Context(), p.CreateNamespace(namespace)
	pipe := p.Redis(token).Pipeline()
	for _, c := range sent {
		pipe.Do(ctx, "SELECT", c.db)
		pipe.Do(ctx, c.words...)
	}
	_, err := pipe.Exec(ctx)
	if _, refused := errors.AsType[redis.Error](err); err != nil && !refused { // Some commands failed the first time too.
		p.T.Fatal(err)
	}
	return databases(p, token)
}

// TestRestoreFromBackups restores a point in time that only the backups have: one namespace into the running cluster,
// and all namespaces into a new cluster.
func TestRestoreFromBackups(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t, "--auto-saves-every", "0s", "--backup-log-every", "1s")
		store := t.TempDir()
		acme := s.CreateNamespace("acme")
		write := func(from, to int) {
			for i := from; i < to; i++ {
				s.Answers(acme, fmt.Sprint("SET k", i, " ", i), "OK")
			}
		}
		write(0, 20)
		s.MustCLI("backup", "schedule", "--to", store, "--every", "1h")
		s.MustCLI("backup", "run")
		write(20, 40)
		at := restorePoint()
		s.Answers(acme, "FLUSHALL", "OK")
		write(0, 1)

		s.CommandFails("can't be restored", "ns", "restore", "acme", "--at", "2h", "--into", "none")
		future := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		s.CommandFails("in the future", "ns", "restore", "acme", "--at", future, "--into", "none")
		time.Sleep(3 * time.Second) // The log and the metadata are archived meanwhile.
		s.CommandSucceeds("ns", "restore", "acme", "--at", at, "--yes")
		s.RequireReplies(acme, "DBSIZE", "40")
		dir := t.TempDir()
		if out := s.CommandSucceeds("backup", "fetch", store, dir, "--at", at); !strings.Contains(out, "LAST ENTRY") {
			t.Errorf("it doesn't tell how far the log goes: %s", out)
		}
		p := cluster.StartServer(t, "--from", dir)
		p.RequireReplies(acme, "DBSIZE", "40")
		p.Stop()
		cluster.KillAndVerify(p)
	})
}

// Keys that a limit refuses make the result incomplete, and the exit code says so.
func TestRestoreOfSomeKeysReportsRefusals(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		acme := s.CreateNamespace("acme")
		s.AwaitOutput(`restore window on \S+ +begins`, "status")
		s.Answers(acme, "MSET a 1 c 3 b "+strings.Repeat("x", 2000), "OK")
		at := restorePoint()
		s.MustCLI("ns", "update", "acme", "--limit", "value_bytes=1000", "--wait", "60s")
		s.Answers(acme, "FLUSHALL", "OK")
		s.MustCLI("ns", "create", "small", "--limit", "keys=1", "--wait", "60s")
		for _, args := range [][]string{{"ns", "restore", "acme", "--at", at, "--only", "*"}, {"ns", "clone", "acme", "small", "--only", "*"}} {
			stdout, stderr, err := s.CLI(args...)
			if cluster.ExitCode(err) != 5 || !strings.Contains(stderr, "1 keys were refused") || !strings.Contains(stdout, "KEYS") {
				t.Errorf("%v: %v: %s%s", args, err, stdout, stderr)
			}
		}
	})
}

// `atoll status` and a metric show where the restore window begins.
func TestStatusShowsRecovery(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		place := t.TempDir() // Created first, so that it is removed after the server has stopped.
		metrics := porttest.Addr(t)
		s := cluster.StartServer(t, "--metrics-addr", metrics)
		begins := s.AwaitOutput(`restore window on \S+ +begins (\S+ \S+ UTC)`, "status")[1]
		s.WantMetric(metrics, `atoll_restore_window_start_timestamp_seconds 1\.\d+e\+09`)
		time.Sleep(time.Second) // The printed time may be up to a second in the future.
		s.CommandSucceeds("ns", "restore", "default", "--at", begins, "--into", "copy")
		// In the API, time 0 means now. The start of Unix time must not be mistaken for it.
		s.CommandFails("", "ns", "restore", "default", "--at", "1970-01-01T00:00:00Z", "--into", "old")
		s.AwaitOutput(`backups +no backup schedule`, "status")
		s.MustCLI("backup", "schedule", "--to", place)
		s.AwaitOutput(`backups +scheduled`, "status")
	})
}
