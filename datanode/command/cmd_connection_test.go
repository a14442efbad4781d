package command_test

import (
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const wrongPass = "-WRONGPASS invalid username-password pair or user is disabled.\r\n"

// The error is the same whether the name is wrong, the token is wrong, or the two don't match.
func TestRefusalsOfAuthLookAlike(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, "")
	for _, words := range [][]string{
		{"AUTH", "guess"}, {"AUTH", "a", "guess"}, {"AUTH", "nobody", "guess"}, {"AUTH", "b", commandtest.AWriteSecret},
		{"AUTH", "nobody", commandtest.AWriteSecret}, {"AUTH", ""}, {"HELLO", "3", "AUTH", "a", "guess"},
		{"HELLO", "3", "AUTH", "nobody", "guess"}, {"HELLO", "3", "AUTH", "b", commandtest.AWriteSecret},
	} {
		if got := b.Do(t, s, words...); got != wrongPass {
			t.Errorf("%q: %q", words, got)
		}
	}
}

func TestFailedAuthIsSlowedAndARightOneIsNot(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		guesser, began := b.Session(t, ""), time.Now()
		guess := func(words ...string) time.Duration {
			t.Helper()
			start := time.Now()
			if got := b.Do(t, guesser, words...); got != wrongPass {
				t.Fatalf("got %q", got)
			}
			return time.Since(start)
		}
		for range 20 {
			if took := guess("AUTH", "guess"); took != 0 {
				t.Fatalf("a free failure waited %v", took)
			}
		}
		for range 10 {
			if took := guess("HELLO", "2", "AUTH", "default", "guess"); took != 500*time.Millisecond {
				t.Fatalf("a failure waited %v", took)
			}
		}
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("30 guesses took %v", took)
		}
		start := time.Now()
		b.Session(t, commandtest.AWriteSecret) // from the same address
		if got := b.Do(t, guesser, "AUTH", commandtest.BWriteSecret); got != "+OK\r\n" {
			t.Errorf("got %q", got)
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("right tokens waited %v", took)
		}
	})
}

// Wrong guesses in one pipeline are delayed one after the other. Among parallel guesses whose delay would be too long, a few wait and are
// then disconnected. The rest are disconnected at once, without a reply.
func TestGuessesInPipelinesAndInParallel(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret) // authenticated: its pipelines are executed as one batch
		var lines [][]string
		for range 26 {
			lines = append(lines, []string{"AUTH", "b", "guess"})
		}
		start := time.Now()
		b.Pipeline(t, s, lines...)
		if took := time.Since(start); took != 3*time.Second {
			t.Errorf("26 guesses in one pipeline took %v", took)
		}
		start = time.Now()
		var answered, ended atomic.Int32
		for range 50 {
			one := b.Session(t, "")
			go func() {
				got := b.Do(t, one, "AUTH", "guess")
				closing, drop := one.Closing()
				switch took := time.Since(start); {
				case got == wrongPass && took <= 5*time.Second && took > 0 && !drop:
					answered.Add(1)
				case got != "" || took != 0 || !closing || drop: // earlier replies of a pipeline are sent
					t.Errorf("got %q after %v, closing %v, drop %v", got, took, closing, drop)
				}
				if closing {
					ended.Add(1)
				}
			}()
		}
		bubbletest.Wait()
		last := b.Session(t, "")
		if got := b.Pipeline(t, last, []string{"AUTH", commandtest.AWriteSecret}, []string{"PING"}, []string{"AUTH", "guess"}, []string{"PING"}); got != "+OK\r\n+PONG\r\n" {
			t.Errorf("got %q", got)
		}
		time.Sleep(time.Minute) // lets the delayed guesses finish
		if answered.Load() != 16 || ended.Load() != 40 {
			t.Errorf("%d were answered and %d ended", answered.Load(), ended.Load())
		}
	})
}

// A transaction gets one guess per delay, like commands outside a transaction. Its other guesses don't lengthen the delay of the next
// transaction.
func TestGuessesInTransactions(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		for range 20 {
			b.Do(t, s, "AUTH", "guess") // uses up the failures that aren't delayed
		}
		start := time.Now()
		for i := range 30 {
			b.Do(t, s, "MULTI")
			for range 50 {
				b.Do(t, s, "AUTH", "guess")
			}
			b.Do(t, s, "AUTH", commandtest.AWriteSecret) // refused, like the guesses before it
			if got := b.Do(t, s, "EXEC"); got != "*51\r\n"+strings.Repeat(wrongPass, 51) {
				t.Fatalf("transaction %d: %.200q", i, got)
			}
		}
		if took := time.Since(start); took != 15*time.Second {
			t.Errorf("30 transactions took %v", took)
		}
	})
}

func TestAPauseEndsWithTheSession(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		for what, end := range map[string]func(int64){
			"closed": func(id int64) {
				b.Do(t, b.Session(t, commandtest.AdminSecret), "CLIENT", "KILL", "ID", strconv.FormatInt(id, 10))
			},
			"hurried": func(id int64) {
				for _, s := range b.Registry.All() {
					if s.ID == id {
						s.InterruptWaits()
					}
				}
			},
		} {
			s := b.Session(t, "")
			for range 20 {
				b.Do(t, s, "AUTH", "guess")
			}
			start, done := time.Now(), make(chan struct{})
			go func() {
				defer close(done)
				b.Do(t, s, "AUTH", "guess")
			}()
			bubbletest.Wait()
			end(s.ID)
			<-done
			if took := time.Since(start); took != 0 {
				t.Errorf("%s: it went on for %v", what, took)
			}
			time.Sleep(time.Hour)
		}
	})
}

// A session's store handle is acquired for its current namespace, also when it enters the open default namespace without AUTH.
func TestStoreHandlesAreForTheNamespace(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, "")
	if b.Do(t, s, "AUTH", "guess"); b.Node.LastAcquiredNamespace() != 0 {
		t.Errorf("before it has authenticated, the lease is for namespace %d", b.Node.LastAcquiredNamespace())
	}
	if b.Pipeline(t, s, []string{"AUTH", commandtest.AWriteSecret}, []string{"SET", "k", "v"}); b.Node.LastAcquiredNamespace() != commandtest.AID {
		t.Errorf("after AUTH, the lease is for namespace %d", b.Node.LastAcquiredNamespace())
	}
	local := b.Session(t, "")
	local.Peer.Loopback = true
	if got := b.Do(t, local, "SET", "k", "v"); got != "+OK\r\n" || b.Node.LastAcquiredNamespace() != commandtest.DefaultID {
		t.Errorf("got %q from the open default namespace, by a lease for namespace %d", got, b.Node.LastAcquiredNamespace())
	}
}

// In a namespace that ignores SELECT, clients stay in database 0, as in Kvrocks, and no command can move data into another database.
func TestIgnoredSelect(t *testing.T) {
	b := commandtest.New(t)
	s, before := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, before, "SELECT", "3")
	b.Do(t, before, "SET", "old", "1")
	f := commandtest.FullView(101)
	for _, n := range f.Namespaces {
		n.IgnoreSelect = n.Id == commandtest.AID
	}
	b.InstallView(t, f)
	const noSuchDB = "-ERR DB index is out of range\r\n"
	const noImport = "-IMPORTAT 0 ERR only database 0 can be imported, because the namespace ignores SELECT and its clients couldn't reach other databases\r\n"
	for _, step := range []struct {
		line []string
		want string
	}{
		{[]string{"SELECT", "3"}, "+OK\r\n"},
		{[]string{"SET", "k", "v"}, "+OK\r\n"},
		{[]string{"SELECT", "99"}, "+OK\r\n"},
		{[]string{"GET", "k"}, "$1\r\nv\r\n"},
		{[]string{"MULTI"}, "+OK\r\n"},
		{[]string{"SELECT", "5"}, "+QUEUED\r\n"},
		{[]string{"GET", "k"}, "+QUEUED\r\n"},
		{[]string{"EXEC"}, "*2\r\n+OK\r\n$1\r\nv\r\n"},
		{[]string{"EVAL", "redis.call('SELECT', 2) return redis.call('GET', KEYS[1])", "1", "k"}, "$1\r\nv\r\n"},
		{[]string{"MOVE", "k", "3"}, noSuchDB},
		{[]string{"COPY", "k", "c", "DB", "3"}, noSuchDB},
		{[]string{"COPY", "k", "c", "DB", "0"}, ":1\r\n"},
		{[]string{"SWAPDB", "0", "3"}, noSuchDB},
		{[]string{"EVAL", "return redis.pcall('MOVE', KEYS[1], 3)", "1", "k"}, noSuchDB},
		{[]string{"IMPORT", "BEGIN", "i", "", "0"}, "+OK\r\n"},
		{[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "3", "lost", "0", exectest.RDBString("x")}, noImport},
		{[]string{"IMPORT", "APPLY", "i", "0", "1", "STRICT", "3", "3", "SET", "lost", "x"}, noImport},
		{[]string{"IMPORT", "APPLY", "i", "0", "1", "STRICT", "0", "3", "SWAPDB", "0", "3"}, "-IMPORTAT 0 " + noSuchDB[1:]},
		{[]string{"DBSIZE"}, ":2\r\n"},
	} {
		if got := b.Do(t, s, step.line...); got != step.want {
			t.Errorf("%q: %q, want %q", step.line, got, step.want)
		}
	}
	if got := b.Do(t, before, "GET", "old"); got != "$1\r\n1\r\n" {
		t.Errorf("who had selected a database before has left it: %q", got)
	}
	b.Do(t, before, "SELECT", "3")
	if got := b.Do(t, before, "GET", "k"); got != "$1\r\nv\r\n" {
		t.Errorf("and after its next SELECT: %q", got)
	}
	other := b.Session(t, commandtest.BWriteSecret)
	b.Do(t, other, "SELECT", "3")
	if b.Do(t, other, "SET", "k", "b"); b.Do(t, other, "SELECT", "0") != "+OK\r\n" || b.Do(t, other, "GET", "k") != "$-1\r\n" {
		t.Error("another namespace ignores SELECT, too")
	}
}
