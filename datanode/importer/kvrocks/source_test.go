package kvrocks_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

// world is the test fixture: a Kvrocks with three namespaces, and an in-memory Atoll node with matching namespaces.
type world struct {
	t      *testing.T
	source *kvrockstest.Instance
	server *kvrocks.Server // nil until look is called
	node   *commandtest.Bench
	log    *slog.Logger
	cuts   atomic.Int32 // Each command breaks its connection with probability 1/cuts, or never if cuts is 0.
	// before, if set, is called with each request to the source. If it returns a reply, the importer receives that reply, and
	// the request is not sent.
	before func(request string) (reply string)
	adjust func(*kvrocks.Source)

	started time.Time
	now     func() time.Time // The clock of the last import, which adjust may have replaced.

	dying atomic.Bool // Kill the importer after it has ended the first namespace's import.
	ends  atomic.Int32
	kill  context.CancelFunc
}

var tokens = map[string]string{kvrockstest.Default: "admin", "a": "ta", "b": "tb"}

var secrets = map[string]string{kvrockstest.Default: commandtest.AdminSecret, "a": commandtest.AWriteSecret, "b": commandtest.BWriteSecret}

func newWorld(t *testing.T, o kvrockstest.Options) *world {
	o.Password = "admin"
	w := &world{t: t, started: time.Now(), now: time.Now, source: kvrockstest.Start(t, o), node: commandtest.New(t), log: slog.New(slog.NewTextHandler(t.Output(), nil))}
	w.source.DoLines("admin", "NAMESPACE ADD a ta", "NAMESPACE ADD b tb")
	return w
}

// sourceConn is a connection to the source that injects the faults configured in world.
type sourceConn struct {
	net.Conn
	w     *world
	reply strings.Reader
}

func (c *sourceConn) Write(p []byte) (int, error) {
	for range strings.Count(string(p), "*") {
		if c.w.cut() {
			_ = c.Close()
		}
	}
	if c.w.before != nil {
		if c.reply.Reset(c.w.before(string(p))); c.reply.Len() > 0 {
			return len(p), nil
		}
	}
	if asks(string(p), "INFO") { // The importer takes an uptime that drifts from its own clock for a restart.
		c.w.source.SetUptime(c.w.now().Sub(c.w.started))
	}
	return c.Conn.Write(p)
}

func (c *sourceConn) Read(p []byte) (int, error) {
	if c.reply.Len() > 0 {
		return c.reply.Read(p)
	}
	return c.Conn.Read(p)
}

func asks(request, command string) bool { return strings.Contains(request, "\r\n"+command+"\r\n") }

// cutNode reports whether to break the connection to the node at this command. If dying is set, it also kills the importer at
// the second IMPORT END, when one namespace is already writable.
func (w *world) cutNode(words []string) bool {
	if len(words) > 1 && words[1] == "END" && w.dying.Load() && w.ends.Add(1) > 1 {
		w.kill()
		return true
	}
	return w.cut()
}

func (w *world) cut() bool {
	n := w.cuts.Load()
	return n > 0 && rand.Int32N(n) == 0
}

func (w *world) dialSource(ctx context.Context, token string) (*importer.Conn, error) {
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", w.source.Addr())
	if err != nil {
		return nil, err
	}
	c := importer.NewConn(&sourceConn{Conn: raw, w: w})
	if _, err = c.Do(ctx, "AUTH", token); err != nil {
		_ = c.Close()
	}
	return c, err
}

// look inspects the source with kvrocks.Look. Unlike the import, it doesn't retry after a broken connection.
func (w *world) look(ctx context.Context) {
	w.t.Helper()
	conn, err := w.dialSource(ctx, "admin")
	if err != nil {
		w.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if w.server, err = kvrocks.Look(ctx, conn); err != nil {
		w.t.Fatal(err)
	}
}

// run runs an import and returns its error. copied is called each time a full copy is complete.
func (w *world) run(ctx context.Context, finish bool, copied func()) error {
	w.t.Helper()
	if w.server == nil {
		w.look(ctx)
	}
	src := &kvrocks.Source{
		Server: w.server, Dial: w.dialSource, Admin: "admin", Namespaces: w.server.Namespaces, Finish: finish, Log: w.log, Now: time.Now,
		Target: func(n kvrocks.Namespace) *importer.Target { return w.target(n.Name) }, Told: copied,
	}
	if w.adjust != nil {
		w.adjust(src)
	}
	w.now = src.Now
	return src.Run(ctx)
}

func (w *world) target(namespace string) *importer.Target {
	return &importer.Target{Config: importer.Config{Name: "kvrocks", Log: w.log, Dial: func(context.Context) (*importer.Conn, error) {
		return importertest.Dial(w.t, w.node, secrets[namespace], w.cutNode)
	}}}
}

// keysMax is the exclusive upper bound of N in the test keys kN.
const keysMax = 3000

// compare checks that each namespace has the same values as the source, and accepts writes. All values are strings.
func (w *world) compare() {
	w.t.Helper()
	for name, secret := range secrets {
		c, err := w.source.Dial(w.t.Context(), tokens[name])
		if err != nil {
			w.t.Fatal(err)
		}
		gets := make([][]string, keysMax)
		for i := range gets {
			gets[i] = []string{"GET", fmt.Sprint("k", i)}
		}
		s, wrong := w.node.Session(w.t, secret), 0
		err = scan.Pipeline(w.t.Context(), c, gets, func(i int, v any) error {
			want := "$-1\r\n"
			if text, ok := v.([]byte); ok {
				want = fmt.Sprintf("$%d\r\n%s\r\n", len(text), text)
			}
			if got := w.node.Do(w.t, s, gets[i]...); got != want {
				if wrong++; wrong < 5 {
					w.t.Errorf("%s has %s at %q, want %q", name, gets[i][1], got, want)
				}
			}
			return nil
		})
		if _ = c.Close(); err != nil {
			w.t.Fatal(err)
		}
		if got := w.node.Do(w.t, s, "SET", "mine", "1"); got != "+OK\r\n" {
			w.t.Errorf("%s takes no writes afterwards: %s", name, got)
		}
	}
}

func (w *world) fill(keys int) {
	for _, token := range tokens {
		var lines []string
		for i := range keys {
			lines = append(lines, fmt.Sprintf("SET k%d %03d", i, i))
		}
		w.source.DoLines(token, lines...)
	}
}

// write changes keys until the context ends.
func (w *world) write(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		var lines []string
		for range 20 {
			switch key := fmt.Sprint("k", rand.IntN(keysMax)); {
			case rand.IntN(5000) == 0:
				lines = append(lines, "FLUSHDB")
			case rand.IntN(5) == 0:
				lines = append(lines, "DEL "+key)
			default:
				lines = append(lines, fmt.Sprintf("SET %s 0%d", key, i))
			}
		}
		w.source.DoLines([]string{"admin", "ta", "tb"}[rand.IntN(3)], lines...)
		time.Sleep(5 * time.Millisecond) // Otherwise FLUSHDB would come faster than the importer can copy.
	}
}

// The importer copies while clients write and connections break, and is killed and restarted several times. In the end, source
// and target must be equal.
func TestFollows(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	var kill atomic.Pointer[context.CancelCauseFunc]
	var scans atomic.Int32
	killed := errors.New("killed")
	w.before = func(request string) string {
		if end := kill.Load(); end != nil && asks(request, "SCAN") && scans.Add(1)%6 == 0 { // partway through the copy
			(*end)(killed)
		}
		return ""
	}
	w.fill(2500)
	w.look(t.Context()) // before connections break
	writing, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() { w.write(writing) })
	for range 3 {
		ctx, end := context.WithCancelCause(t.Context())
		kill.Store(&end)
		w.cuts.Store(5000)
		// If flushes have left too few keys for six SCANs, the importer is killed at the end of the copy.
		if err := w.run(ctx, true, func() { end(killed) }); !errors.Is(err, killed) {
			t.Fatalf("the import ends with %v", err)
		}
		w.cuts.Store(0)
	}
	kill.Store(nil)
	if err := w.run(t.Context(), true, func() { stop(); writer.Wait() }); err != nil {
		t.Fatal(err)
	}
	w.compare()
}

// When the import reports that the copy is complete, the node must have stored the last page of keys too.
func TestCopiedMeansStored(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.fill(2500)
	var src *kvrocks.Source
	w.adjust = func(s *kvrocks.Source) { src = s }
	err := w.run(t.Context(), true, func() {
		if got := src.Values.Load(); got != 3*2500 {
			t.Errorf("the progress shows %d values", got)
		}
		for name, secret := range secrets {
			if got := w.node.Do(t, w.node.Session(t, secret), "DBSIZE"); got != ":2500\r\n" {
				t.Errorf("%s has %q keys", name, got)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A Kvrocks in cluster mode or with numbered databases has no namespaces, and is rejected. The error suggests --scan, and
// doesn't ask for a password. Both are recognized without CONFIG too.
func TestRefusesOtherLayouts(t *testing.T) {
	refusesOtherLayouts(t, nil)
	refusesOtherLayouts(t, []string{"CONFIG"})
}

func refusesOtherLayouts(t *testing.T, without []string) {
	cluster := kvrockstest.Start(t, kvrockstest.Options{Without: without, Config: map[string]string{"cluster-enabled": "yes"}})
	// Numbered databases need Kvrocks 2.15 or later.
	databases := kvrockstest.StartStandIn(t, kvrockstest.Options{Without: without, Config: map[string]string{"redis-databases": "16"}})
	for want, k := range map[string]*kvrockstest.Instance{"slots": cluster, "numbered databases": databases} {
		c, err := k.Dial(t.Context(), "")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := kvrocks.Look(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--scan") {
			t.Errorf("a source with %s is refused with %v", want, err)
		}
		_ = c.Close()
	}
}

// withoutLogArchive disables WAL archiving, so that FLUSHMEMTABLE deletes the WAL.
var withoutLogArchive = kvrockstest.Options{Config: map[string]string{"rocksdb.wal_ttl_seconds": "0", "rocksdb.wal_size_limit_mb": "0"}}

// dropLog deletes the source's WAL. It retries until the WAL is unreadable, because RocksDB removes the file in the background.
func (w *world) dropLog() {
	c, err := w.source.Dial(w.t.Context(), "admin")
	if err != nil {
		w.t.Error(err)
		return
	}
	defer func() { _ = c.Close() }()
	for err == nil {
		if _, err := c.Do(w.t.Context(), "FLUSHMEMTABLE"); err != nil {
			w.t.Error(err)
			return
		}
		_, err = c.Do(w.t.Context(), "POLLUPDATES", "0", "STRICT")
	}
}

// The copy restarts whenever the WAL position becomes invalid: after the source restarts, loses WAL entries, or does a full sync.
func TestCopiesAnew(t *testing.T) {
	t.Parallel()
	var loading atomic.Bool
	for name, harm := range map[string]func(*world){
		"a restart":              func(w *world) { w.source.Restart() },
		"no log and idle source": (*world).dropLog,
		"a gap in the log":       func(w *world) { w.dropLog(); w.source.DoLines("ta", "SET k1 x") },
		"a full sync":            func(*world) { loading.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, withoutLogArchive)
			if strings.Contains(name, "log") && !w.source.HasCommand(t, "FLUSHMEMTABLE") {
				t.Skip("the log can't be dropped without FLUSHMEMTABLE")
			}
			w.fill(300)
			w.before = func(request string) string {
				if asks(request, "POLLUPDATES") && loading.CompareAndSwap(true, false) {
					return "-LOADING kvrocks is restoring the db from backup\r\n"
				}
				return ""
			}
			copied := 0
			err := w.run(t.Context(), true, func() {
				if copied++; copied == 1 {
					w.source.DoLines("ta", "DEL k7")
					harm(w)
				}
			})
			if err != nil || copied != 2 {
				t.Fatalf("copied %d times: %v", copied, err)
			}
			w.compare()
		})
	}
}

// If the WAL is always deleted before the copy is complete, the import fails instead of restarting forever.
func TestLogAlwaysGone(t *testing.T) {
	w := newWorld(t, kvrockstest.Options{})
	w.fill(1)
	w.look(t.Context())
	w.before = func(request string) string {
		if asks(request, "POLLUPDATES") {
			return "-ERR iterator is not valid\r\n"
		}
		return ""
	}
	if err := w.run(t.Context(), true, nil); err == nil || !strings.Contains(err.Error(), "wal_ttl_seconds") {
		t.Errorf("the import ends with %v", err)
	}
}

// Kvrocks before 2.10 has no POLLUPDATES to report changes, so the importer rereads all keys until a pass sees no write.
func TestWithoutLog(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{Without: []string{"POLLUPDATES", "DUMP", "PEXPIRETIME"}})
	w.fill(1200)
	var late sync.Once
	w.before = func(request string) string {
		if asks(request, "EXISTS") { // the end of a second pass
			late.Do(func() {
				w.source.DoLines("admin", "SET k0 late")
				w.source.DoLines("ta", "SET k0 late")
				w.source.DoLines("tb", "SET k0 late")
			})
		}
		return ""
	}
	err := w.run(t.Context(), true, func() {
		w.source.DoLines("ta", "DEL k3")
		w.source.DoLines("tb", "SET k4 new")
		w.source.DoLines("admin", "FLUSHDB")
	})
	if err != nil {
		t.Fatal(err)
	}
	w.compare()
}

// If clients write faster than the WAL can be read, changes still reach the target, and Status reports the lag.
func TestWritersOutrunTheLog(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.fill(1)
	w.look(t.Context())
	var src *kvrocks.Source
	var busy atomic.Bool
	polls, arrived, lag := 0, false, time.Duration(0)
	w.adjust = func(s *kvrocks.Source) { src = s }
	w.before = func(request string) string {
		if busy.Load() && asks(request, "POLLUPDATES") {
			arrived, lag = w.node.Do(t, w.node.Session(t, secrets["a"]), "EXISTS", "k5") == ":1\r\n", src.Status().Lag
			polls++
			busy.Store(!arrived && polls < 10)
			w.source.DoLines("ta", slices.Repeat([]string{"SET k5 x"}, 1100)...) // more than one poll returns
		}
		return ""
	}
	if err := w.run(t.Context(), true, func() { busy.Store(true) }); err != nil {
		t.Fatal(err)
	}
	if !arrived || lag <= 0 {
		t.Errorf("after %d polls the change has arrived: %t, and the lag is %s", polls, arrived, lag)
	}
	w.compare()
}

// The import succeeds even if a namespace's token is replaced after the importer has read it, and before it authenticates.
func TestTokenReplacedAtLogin(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.fill(3)
	replace := sync.OnceFunc(func() { w.source.DoLines("admin", "NAMESPACE SET a new") })
	w.before = func(request string) string {
		if asks(request, "AUTH") && asks(request, "ta") {
			replace()
		}
		return ""
	}
	w.runToEnd()
	w.source.DoLines("admin", "NAMESPACE SET a ta")
	w.compare()
}

// Release 8e4d95e read values with DUMP, so its unfinished copies may hold 7 for "007". They must be restarted, not resumed.
func TestEarlierReleaseIsNotResumed(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{Without: []string{"POLLUPDATES"}})
	w.fill(10)
	s := w.node.Session(t, secrets["a"])
	const mark = `{"process":{"id":"master///1","start":"2026-12-26T07:00:00Z"},"seen":30,"at":"azk=","last":"azk=","whole":true}`
	w.node.Do(t, s, "IMPORT", "BEGIN", "kvrocks", "", mark, "HOLD")
	w.node.Do(t, s, "IMPORT", "APPLY", "kvrocks", mark, mark, "STRICT", "0", "3", "SET", "k7", "7")
	err := w.run(t.Context(), true, func() {
		if got := w.node.Do(t, s, "GET", "k7"); got != "$3\r\n007\r\n" {
			t.Errorf("after the copy the key is %q", got)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// The final check is repeated if the source was written to while it ran. If the check fails, the namespaces stay read-only.
func TestCheckBeforeOpening(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.fill(3)
	checks, differs := 0, errors.New("they differ")
	w.adjust = func(s *kvrocks.Source) {
		s.Check = func(context.Context) error {
			if checks++; checks == 1 {
				w.source.DoLines("ta", "SET k1 late")
				return nil
			}
			return differs
		}
	}
	if err := w.run(t.Context(), true, nil); !errors.Is(err, differs) || checks != 2 {
		t.Errorf("after %d checks the import ends with %v", checks, err)
	}
	if got := w.node.Do(t, w.node.Session(t, secrets["a"]), "SET", "mine", "1"); !strings.HasPrefix(got, "-NSREADONLY") {
		t.Errorf("a write answers %q", got)
	}
}

// If the importer is killed after it has made one namespace writable, the next attempt does the same for the others, and copies nothing.
func TestEndsWhatHasBegunToEnd(t *testing.T) {
	t.Parallel()
	w := newWorld(t, kvrockstest.Options{})
	w.fill(100)
	w.source.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('seven', function() return 7 end)"})
	ctx, kill := context.WithCancel(t.Context())
	w.kill = kill
	w.dying.Store(true)
	if err := w.run(ctx, true, nil); !errors.Is(err, context.Canceled) {
		t.Fatalf("the import ends with %v", err)
	}
	w.dying.Store(false)
	w.before = func(request string) string {
		if asks(request, "SCAN") {
			t.Error("it reads the source again")
		}
		return ""
	}
	w.runToEnd()
	w.compare()
}

// If a target namespace already has keys, the whole import fails: those keys are unchanged, and no namespace gets new ones.
func TestKeepsWhatIsThere(t *testing.T) {
	w := newWorld(t, kvrockstest.Options{})
	w.fill(3)
	s := w.node.Session(t, commandtest.BWriteSecret)
	w.node.Do(t, s, "SET", "mine", "1")
	err := w.run(t.Context(), true, nil)
	if err == nil || !strings.Contains(err.Error(), "namespace b: BUSYKEY the namespace has 1 keys") {
		t.Errorf("the import ends with %v", err)
	}
	if got := w.node.Do(t, s, "GET", "mine"); got != "$1\r\n1\r\n" {
		t.Errorf("the key is %q", got)
	}
	for name, want := range map[string]string{kvrockstest.Default: ":0\r\n", "a": ":0\r\n", "b": ":1\r\n"} {
		if got := w.node.Do(t, w.node.Session(t, secrets[name]), "DBSIZE"); got != want {
			t.Errorf("DBSIZE of %s is %q, want %q", name, got, want)
		}
	}
}
