package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var restoreMoments = flag.Int("restore.moments", 12, "how many moments TestRestoreAnyMoment goes back to")

// history is what clients have sent to a namespace, with the time before and after each command, in Unix milliseconds.
type history []sentCommand

type sentCommand struct {
	db           int
	words        []any
	began, ended int64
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
	ctx, state := t.Context(), map[string]string{}
	for db, c := range c {
		keys, err := c.Keys(ctx, "*").Result()
		cluster.Must(t, err)
		slices.Sort(keys)
		for _, key := range keys {
			at, err := c.Do(ctx, "PEXPIRETIME", key).Result()
			cluster.Must(t, err)
			state[fmt.Sprintf("%d %s", db, key)] = fmt.Sprint(at, readValue(t, c, key))
		}
	}
	return state
}

// readValue returns a value as text. It sorts unordered types, and omits stream ids, which depend on the clock.
func readValue(t *testing.T, c *redis.Client, key string) string {
	t.Helper()
	ctx := t.Context()
	switch key[0] {
	case 'h':
		all, err := c.HGetAll(ctx, key).Result()
		cluster.Must(t, err)
		return fmt.Sprint(all)
	case 'l':
		all, err := c.LRange(ctx, key, 0, -1).Result()
		cluster.Must(t, err)
		return fmt.Sprint(all)
	case 'z':
		all, err := c.ZRangeWithScores(ctx, key, 0, -1).Result()
		cluster.Must(t, err)
		return fmt.Sprint(all)
	case 't':
		all, err := c.SMembers(ctx, key).Result()
		cluster.Must(t, err)
		slices.Sort(all)
		return fmt.Sprint(all)
	case 'x':
		all, err := c.XRange(ctx, key, "-", "+").Result()
		cluster.Must(t, err)
		var b strings.Builder
		for _, m := range all {
			fmt.Fprint(&b, m.Values)
		}
		return b.String()
	}
	value, err := c.Get(ctx, key).Result()
	cluster.Must(t, err)
	return value
}

func databases(p *cluster.Process, token string) (c [2]*redis.Client) {
	for db := range c {
		c[db] = p.Redis(token, func(o *redis.Options) { o.DB = db })
	}
	return c
}

// TestRestoreAnyMoment restores a namespace to random points in time. It compares each result with a namespace that
// received the same commands up to that time.
func TestRestoreAnyMoment(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	seed := seedtest.Seed(t)
	rnd := rand.New(rand.NewPCG(seed, 2))
	s := cluster.StartServer(t)
	acme, other := databases(s, s.CreateNamespace("acme")), databases(s, s.CreateNamespace("other"))
	s.RetryUntil("a first save", func(context.Context) error {
		_, _, err := s.CLI("ns", "restore", "other", "--at", "1ms", "--into", "first")
		return err
	})
	var sent history
	send := func(n int) {
		for i := range n {
			if i%10 == 0 { // Times are in milliseconds, so this leaves a restore point between two commands.
				time.Sleep(3 * time.Millisecond)
			}
			db, words := randomCommand(rnd)
			now := sentCommand{db: db, words: words, began: time.Now().UnixMilli()}
			_ = acme[db].Do(t.Context(), words...).Err() // A command that fails here also fails in the model.
			now.ended = time.Now().UnixMilli()
			sent = append(sent, now)
			cluster.Must(t, other[db].Set(t.Context(), fmt.Sprint("k", rnd.IntN(100)), rnd.Uint64(), 0).Err())
		}
	}
	send(600)
	_, err := s.Do(t.Context(), s.AdminToken(), "SAVE")
	cluster.Must(t, err)
	send(600)
	others := stateOf(t, other)
	for i := range *restoreMoments {
		at, upTo := sent.between(rnd)
		name := fmt.Sprintf("copy-%d", i)
		s.MustCLI("ns", "restore", "acme", "--timeout", "60s", "--at", time.UnixMilli(at).UTC().Format(time.RFC3339Nano), "--into", name, "--secret", "the-secret-of-"+name)
		model := sent[:upTo].replay(s, fmt.Sprintf("model-%d", i))
		compareStates(t, at, stateOf(t, databases(s, "the-secret-of-"+name)), stateOf(t, model))
	}

	// Restore in place: first only some keys, then all.
	at, upTo := sent.between(rnd)
	now, when := stateOf(t, acme), time.UnixMilli(at).UTC().Format(time.RFC3339Nano)
	model := sent[:upTo].replay(s, "model")
	then := stateOf(t, model)
	s.MustCLI("ns", "restore", "acme", "--timeout", "60s", "--at", when, "--only", "*user:*")
	for place, value := range then {
		if strings.Contains(place, "user:") {
			now[place] = value
		}
	}
	compareStates(t, at, stateOf(t, acme), now)
	s.MustCLI("ns", "restore", "acme", "--timeout", "60s", "--at", when)
	compareStates(t, at, stateOf(t, acme), then)
	_, _, err = s.CLI("ns", "unflush", "acme") // It prints a note on stderr, so MustCLI won't do.
	cluster.Must(t, err)
	compareStates(t, at, stateOf(t, acme), now)
	if got := stateOf(t, other); !maps.Equal(got, others) {
		t.Error("another tenant's data has changed")
	}
	s.Stop()
	if v := s.VerifyDataDir(); len(v.Findings) > 0 {
		t.Errorf("the rows are damaged: %+v", v)
	}
}

// replay sends the commands to a new namespace, and returns clients of its databases.
func (h history) replay(p *cluster.Process, namespace string) [2]*redis.Client {
	p.T.Helper()
	ctx, token := p.T.Context(), p.CreateNamespace(namespace)
	pipe := p.Redis(token).Pipeline()
	for _, c := range h {
		pipe.Do(ctx, "SELECT", c.db)
		pipe.Do(ctx, c.words...)
	}
	_, err := pipe.Exec(ctx)
	if _, refused := errors.AsType[redis.Error](err); err != nil && !refused { // Some commands failed the first time too.
		p.T.Fatal(err)
	}
	return databases(p, token)
}

// between picks a time at which no command was in flight, and returns it with the number of commands sent by then.
func (h history) between(rnd *rand.Rand) (at int64, sent int) {
	for {
		i := rnd.IntN(len(h) - 1)
		if h[i].ended < h[i+1].began-1 {
			return h[i].ended, i + 1
		}
	}
}

func compareStates(t *testing.T, at int64, got, want map[string]string) {
	t.Helper()
	if maps.Equal(got, want) {
		return
	}
	t.Errorf("at %d there are %d keys, and were %d", at, len(got), len(want))
	for place, value := range want {
		if got[place] != value {
			t.Fatalf("%s is %.200q, and was %.200q", place, got[place], value)
		}
	}
	t.Fatal("there are more than were")
}

// TestRestoreFromBackups restores a point in time that only the backups have: one namespace into the running cluster,
// and all namespaces into a new cluster.
func TestRestoreFromBackups(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t, "--auto-saves-every", "0s", "--backup-log-every", "1s")
	store, ctx := t.TempDir(), t.Context()
	acme := s.CreateNamespace("acme")
	write := func(from, to int) {
		for i := from; i < to; i++ {
			_, err := s.Do(ctx, acme, "SET", fmt.Sprint("k", i), i)
			cluster.Must(t, err)
		}
	}
	write(0, 20)
	s.MustCLI("backup", "schedule", "--to", store, "--every", "1h")
	s.MustCLI("backup", "run")
	write(20, 40)
	time.Sleep(5 * time.Millisecond) // The restore point must lie strictly between two writes.
	at := time.Now().UTC().Format(time.RFC3339Nano)
	time.Sleep(5 * time.Millisecond)
	_, err := s.Do(ctx, acme, "FLUSHALL")
	cluster.Must(t, err)
	write(0, 1)

	_, stderr, err := s.CLI("ns", "restore", "acme", "--at", "2h", "--into", "none")
	if err == nil || !strings.Contains(stderr, "can't be restored") {
		t.Errorf("before the first backup: %v, %s", err, stderr)
	}
	future := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	if _, stderr, err := s.CLI("ns", "restore", "acme", "--at", future, "--into", "none"); err == nil || !strings.Contains(stderr, "in the future") {
		t.Errorf("in the future: %v, %s", err, stderr)
	}
	s.RetryUntil("the log is archived, and a restore uses it", func(context.Context) error {
		if _, stderr, err := s.CLI("ns", "restore", "acme", "--timeout", "60s", "--at", at, "--yes"); err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		if n, err := s.Do(ctx, acme, "DBSIZE"); err != nil || n != int64(40) {
			return fmt.Errorf("there are %v keys, %w", n, err)
		}
		return nil
	})
	var dir string
	s.RetryUntil("the metadata is archived up to the point in time too", func(context.Context) error {
		dir = t.TempDir()
		out, stderr, err := s.CLI("backup", "fetch", store, dir, "--at", at)
		if err != nil {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		if !strings.Contains(out, "LAST ENTRY") {
			t.Errorf("it doesn't tell how far the log goes: %s", out)
		}
		return nil
	})
	p := cluster.NewProcess(t, "server", "--from", dir)
	p.Start()
	p.WaitReady()
	if n, err := p.Do(ctx, acme, "DBSIZE"); err != nil || n != int64(40) {
		t.Errorf("the new cluster has %v keys, %v", n, err)
	}
	p.Stop()
	if v := p.VerifyDataDir(); len(v.Findings) > 0 {
		t.Errorf("the new cluster's rows are damaged: %+v", v)
	}
}

// Keys that a limit refuses make the result incomplete, and the exit code says so.
func TestRestoreOfSomeKeysReportsRefusals(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t)
	acme := s.CreateNamespace("acme")
	untilOutput(s, `restore window on \S+ +begins`, "status")
	_, err := s.Do(t.Context(), acme, "MSET", "a", "1", "b", strings.Repeat("x", 2000), "c", "3")
	cluster.Must(t, err)
	at := time.Now().UTC().Format(time.RFC3339Nano)
	s.MustCLI("ns", "update", "acme", "--limit", "value_bytes=1000", "--wait", "60s")
	_, err = s.Do(t.Context(), acme, "FLUSHALL")
	cluster.Must(t, err)
	s.MustCLI("ns", "create", "small", "--limit", "keys=1", "--wait", "60s")
	for _, args := range [][]string{{"ns", "restore", "acme", "--at", at, "--only", "*"}, {"ns", "clone", "acme", "small", "--only", "*"}} {
		stdout, stderr, err := s.CLI(args...)
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 5 || !strings.Contains(stderr, "1 keys were refused") || !strings.Contains(stdout, "KEYS") {
			t.Errorf("%v: %v: %s%s", args, err, stdout, stderr)
		}
	}
}

// `atoll status` and a metric show where the restore window begins.
func TestStatusShowsRecovery(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	place := t.TempDir() // Created first, so that it is removed after the server has stopped.
	metrics := porttest.Addr(t)
	s := cluster.StartServer(t, "--metrics-addr", metrics)
	begins := untilOutput(s, `restore window on \S+ +begins (\S+ \S+ UTC)`, "status")[1]
	wantMetric(s, metrics, `atoll_restore_window_start_timestamp_seconds 1\.\d+e\+09`)
	// The printed time may be up to a second in the future.
	s.RetryUntil("a restore takes the printed point in time", func(context.Context) error {
		_, _, err := s.CLI("ns", "restore", "default", "--at", begins, "--into", "copy")
		return err
	})
	// In the API, time 0 means now. The start of Unix time must not be mistaken for it.
	if _, stderr, err := s.CLI("ns", "restore", "default", "--at", "1970-01-01T00:00:00Z", "--into", "old"); err == nil {
		t.Errorf("a restore to the start of Unix time succeeded: %s", stderr)
	}
	untilOutput(s, `backups +no backup schedule`, "status")
	s.MustCLI("backup", "schedule", "--to", place)
	untilOutput(s, `backups +scheduled`, "status")
}
