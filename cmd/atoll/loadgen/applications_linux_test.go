package loadgen

import (
	"bytes"
	"compress/flate"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// fakeQueue answers the commands of the queue workloads from one channel.
type fakeQueue struct {
	t      *testing.T
	jobs   chan string
	pushed atomic.Int64
	taken  atomic.Int64
	drop   func(job int64) bool // Reports whether a job is accepted and never delivered; nil drops none.
}

func newFakeQueue(t *testing.T) *fakeQueue { return &fakeQueue{t: t, jobs: make(chan string, 10_000)} }

func (q *fakeQueue) reply(args []string) string {
	switch args[0] {
	case "LPUSH", "XADD":
		if n := q.pushed.Add(1); q.drop == nil || !q.drop(n) {
			q.jobs <- args[len(args)-1]
		}
	case "BRPOP", "XREADGROUP":
		n := q.taken.Add(1)
		if n%7 == 0 {
			return "*-1\r\n" // A timeout.
		}
		select {
		case job := <-q.jobs:
			if args[0] == "BRPOP" {
				return "*2\r\n" + bulk(args[1]) + bulk(job)
			}
			return "*1\r\n*2\r\n" + bulk(args[9]) + "*1\r\n*2\r\n" + bulk(fmt.Sprint(n, "-0")) + "*2\r\n" + bulk("job") + bulk(job)
		case <-q.t.Context().Done():
			return ""
		}
	}
	return ":1\r\n"
}

func bulk(s string) string { return string(appendBulk(nil, s)) }

// only returns the commands of one name.
func only(commands [][]string, name string) [][]string {
	return slices.DeleteFunc(slices.Clone(commands), func(args []string) bool { return args[0] != name })
}

func mustRun(t *testing.T, l *Load) *Result {
	t.Helper()
	r, err := l.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Each job is counted once, when it arrives, and the run ends although the consumers still wait.
func TestQueuesCountConsumedJobs(t *testing.T) {
	for _, name := range []string{"list-queue", "stream-queue"} {
		for _, pipeline := range []int{1, 7} {
			t.Run(fmt.Sprintf("%s, pipeline %d", name, pipeline), func(t *testing.T) {
				addr, got := serve(t, pipeline == 1, newFakeQueue(t).reply)
				r := mustRun(t, &Load{Addr: addr, Conns: 10, Pipeline: pipeline, Requests: 200, Workload: named(t, name, 1)})
				if r.Requests != 200 || r.Latency.total != 200 || r.Errors != 0 || r.Lost != 0 || r.Mismatch {
					t.Errorf("%d jobs, %d latencies, %d errors, %d lost, mismatch %v; want 200 jobs", r.Requests, r.Latency.total, r.Errors, r.Lost, r.Mismatch)
				}
				if r.Latency.Max() <= 0 || r.Latency.Max() > r.Took+time.Microsecond {
					t.Errorf("the longest latency is %s in a run of %s", r.Latency.Max(), r.Took)
				}
				if name != "stream-queue" {
					return
				}
				acknowledged := map[string]bool{}
				for _, args := range only(got(), "XACK") {
					acknowledged[args[3]] = true
				}
				if len(acknowledged) != 200 || !acknowledged["1-0"] {
					t.Errorf("%d entries were acknowledged, want 200", len(acknowledged))
				}
				if deleted := only(got(), "DEL"); len(deleted) != 1 || deleted[0][1] != got()[0][2] {
					t.Errorf("%q deletes the stream of %q", deleted, got()[0])
				}
			})
		}
	}
}

func TestLostJobs(t *testing.T) {
	t.Run("at the end", func(t *testing.T) {
		q := newFakeQueue(t)
		q.drop = func(job int64) bool { return job <= 3 }
		addr, _ := serve(t, false, q.reply)
		r := mustRun(t, &Load{Addr: addr, Conns: 10, Pipeline: 1, Requests: 3, Workload: named(t, "list-queue", 1), lostAfter: time.Millisecond})
		if r.Lost != 3 || r.Requests != 0 {
			t.Errorf("%d jobs arrived and %d were lost, want 0 and 3", r.Requests, r.Lost)
		}
	})
	t.Run("producers pause at the largest backlog", func(t *testing.T) {
		q := newFakeQueue(t)
		q.drop = func(int64) bool { return true }
		addr, _ := serve(t, false, q.reply)
		r := mustRun(t, &Load{Addr: addr, Conns: 10, Pipeline: 1, Requests: 100, Workload: named(t, "list-queue", 1), lostAfter: time.Millisecond})
		if r.Lost != 10 || q.pushed.Load() != 10 {
			t.Errorf("%d jobs were sent and %d lost, want 10", q.pushed.Load(), r.Lost)
		}
	})
}

// The server delivers the first job again instead of the later ones, so that the count of jobs is right.
func TestDuplicateJobs(t *testing.T) {
	q := newFakeQueue(t)
	var first atomic.Pointer[[]string]
	addr, _ := serve(t, false, func(args []string) string {
		if args[0] == "LPUSH" {
			first.CompareAndSwap(nil, &args)
			args = *first.Load()
		}
		return q.reply(args)
	})
	r := mustRun(t, &Load{Addr: addr, Conns: 2, Pipeline: 1, Requests: 20, Workload: named(t, "list-queue", 1)})
	if r.Requests != 20 || r.Lost != 0 || !r.Mismatch {
		t.Errorf("%d jobs, %d lost, mismatch %v; want 20 jobs and a mismatch", r.Requests, r.Lost, r.Mismatch)
	}
}

// A stream is short, so that every run trims it, but longer than the backlog, so that no job is trimmed before it is read.
func TestStreamLength(t *testing.T) {
	for pipeline, want := range map[int]string{1: "1000", 200: "4000"} {
		addr, got := serve(t, false, newFakeQueue(t).reply)
		mustRun(t, &Load{Addr: addr, Conns: 10, Pipeline: pipeline, Requests: 1, Workload: named(t, "stream-queue", 1)})
		if args := only(got(), "XADD")[0]; args[4] != want {
			t.Errorf("pipeline %d: sent %q, want a length of %s", pipeline, args, want)
		}
	}
}

// The fake server doesn't read while it writes a reply, and both directions carry more than the sockets' buffers hold.
func TestRepliesAreReadWhileAWriteIsBlocked(t *testing.T) {
	sizetest.MediumOrLong(t)
	w, err := Named("set", 1, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	addr, _ := serve(t, false, func(args []string) string { return bulk(args[len(args)-1]) })
	if r := mustRun(t, &Load{Addr: addr, Conns: 1, Pipeline: 64, Requests: 64, Workload: w}); r.Requests != 64 {
		t.Errorf("%d commands were answered, want 64", r.Requests)
	}
}

// The run must not wait for jobs that the server has refused, or that no consumer can take.
func TestErrorEndsAQueue(t *testing.T) {
	for _, refused := range []string{"LPUSH", "BRPOP"} {
		t.Run(refused, func(t *testing.T) {
			q := newFakeQueue(t)
			addr, _ := serve(t, false, func(args []string) string {
				if args[0] == refused {
					return "-NOPERM 000000000000\r\n"
				}
				return q.reply(args)
			})
			r := mustRun(t, &Load{Addr: addr, Conns: 10, Pipeline: 1, Duration: time.Hour, Workload: named(t, "list-queue", 1)})
			if r.Errors == 0 || r.Error != "NOPERM 000000000000" || r.Lost != 0 || r.Requests != 0 {
				t.Errorf("%d errors, the first %q; %d jobs, %d lost", r.Errors, r.Error, r.Requests, r.Lost)
			}
		})
	}
}

func TestTransactionIsOneOperation(t *testing.T) {
	addr, got := serve(t, true, func(args []string) string {
		if args[0] == "EXEC" {
			return "*2\r\n-WRONGTYPE what\r\n:-1\r\n"
		}
		return "+QUEUED\r\n"
	})
	r := mustRun(t, &Load{Addr: addr, Conns: 1, Pipeline: 3, Requests: 20, Workload: named(t, "limiter", 1000)})
	if r.Requests != 20 || len(got()) != 80 || r.Errors != 20 || r.Error != "WRONGTYPE what" {
		t.Fatalf("%d operations of %d commands, %d errors, the first %q", r.Requests, len(got()), r.Errors, r.Error)
	}
	key := got()[1][1]
	if want := [][]string{{"MULTI"}, {"INCR", key}, {"EXPIRE", key, "60"}, {"EXEC"}}; !slices.EqualFunc(got()[:4], want, slices.Equal) {
		t.Errorf("sent %q, want %q", got()[:4], want)
	}
}

// Each namespace has its own token and its own keys, and fill sets each key once, even if one namespace is slow.
func TestNamespacesShareConnectionsAndKeys(t *testing.T) {
	var fast atomic.Int64
	done := make(chan struct{})
	addr, got := serve(t, false, func(args []string) string {
		switch {
		case args[0] != "SET":
		case strings.HasPrefix(args[1], "t0:"):
			<-done
		case fast.Add(1) == 66:
			close(done)
		}
		return "+OK\r\n"
	})
	mustRun(t, &Load{Addr: addr, Conns: 4, Pipeline: 2, Requests: 100, Namespaces: 3, Tokens: []string{"a", "b", "c"}, Workload: named(t, "fill", 100)})
	var tokens strings.Builder
	for _, args := range only(got(), "AUTH")[:4] {
		tokens.WriteString(args[1])
	}
	keys := map[string]bool{}
	for _, args := range only(got(), "SET") {
		keys[args[1]] = true
	}
	if tokens.String() != "aabc" || len(keys) != 100 || !keys["t0:key:000000000033"] || !keys["t2:key:000000000032"] {
		t.Errorf("the tokens are %q, and the %d keys %v", tokens.String(), len(keys), keys)
	}
}

// Without the prefix, tenants would share keys on a server that has no namespaces.
func TestEveryWorkloadUsesThePrefix(t *testing.T) {
	for _, name := range Names() {
		w, r := named(t, name, 5), random(9)
		w.prefix, w.queue = "t7:", "t7:queue"
		for range 100 {
			var b []byte
			if w.sequence != nil {
				b = w.appendTrip(nil, slices.Concat(w.sequence.trips...), &operation{})
			} else {
				b = w.appendCommand(nil, &r)
			}
			if name != "ping" && !bytes.Contains(b, []byte("\nt7:")) || bytes.Contains(b, []byte("\nkey:")) {
				t.Fatalf("%s: %q", name, b)
			}
		}
	}
}

func TestMixed(t *testing.T) {
	const tenants, operations = 20, 5000
	addr, got := serve(t, false, newFakeQueue(t).reply)
	r := mustRun(t, &Load{Addr: addr, Conns: 4, Pipeline: 2, Requests: operations, Namespaces: tenants, Workload: named(t, "mixed", 1e6)})
	if r.Requests != operations || r.Errors != 0 || r.Lost != 0 || r.Mismatch {
		t.Errorf("%d operations, %d errors, %d lost, mismatch %v", r.Requests, r.Errors, r.Lost, r.Mismatch)
	}
	commands := got()
	for name, percent := range map[string]int{"GET": 50, "SET": 20, "EXEC": 20, "LPUSH": 10, "EVALSHA": 5} {
		if n := len(only(commands, name)); n < operations*(percent-2)/100 || n > operations*(percent+2)/100 {
			t.Errorf("%d of %d operations send %s, want %d%%", n, operations, name, percent)
		}
	}
	if n := len(only(commands, "SCRIPT")); n != tenants {
		t.Errorf("the script was loaded %d times, want once for each tenant", n)
	}
	reads, held := map[string]int{}, map[string]bool{}
	for _, args := range commands {
		switch {
		case args[0] == "GET":
			tenant, _, _ := strings.Cut(args[1], ":")
			reads[tenant]++
		case args[0] == "SET" && args[3] == "NX":
			held[args[1]+args[2]] = true
		case args[0] == "EVALSHA":
			delete(held, args[3]+args[4])
		}
	}
	if len(reads) != tenants || reads["t0"] < 5*reads["t19"] || len(held) > 0 {
		t.Errorf("the reads of each tenant are %v, and %d locks are still held", reads, len(held))
	}
}

func TestTLS(t *testing.T) {
	web := httptest.NewTLSServer(nil) // Only its certificate is needed.
	web.Close()
	trusted := &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AddCert(web.Certificate())
	serveTLS := func(t *testing.T, slowly bool, reply func([]string) string) (string, func() [][]string) {
		l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: web.TLS.Certificates})
		if err != nil {
			t.Fatal(err)
		}
		return serveOn(t, l, slowly, reply)
	}
	t.Run("many records for one reply", func(t *testing.T) {
		addr, got := serveTLS(t, true, newFakeQueue(t).reply)
		if r := mustRun(t, &Load{Addr: addr, TLS: trusted, Conns: 4, Pipeline: 3, Requests: 100, Workload: named(t, "stream-queue", 1)}); r.Requests != 100 {
			t.Errorf("%d jobs, want 100", r.Requests)
		}
		if pings := only(got(), "PING"); len(pings) > 0 {
			t.Errorf("sent %q", pings)
		}
	})
	t.Run("more than the socket's buffer holds", func(t *testing.T) {
		w, err := Named("set", 1, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		var sets atomic.Int64
		addr, got := serveTLS(t, false, func(args []string) string {
			if args[0] == "SET" && sets.Add(1)%12 == 0 {
				return bulk(args[2])
			}
			return "+OK\r\n"
		})
		r := mustRun(t, &Load{Addr: addr, TLS: trusted, Conns: 1, Pipeline: 12, Requests: 24, Workload: w})
		if sent := only(got(), "SET"); r.Requests != 24 || len(sent) != 24 || sent[23][2] != string(w.value) {
			t.Errorf("%d commands were answered and %d arrived, want 24", r.Requests, len(sent))
		}
	})
	t.Run("a connection that ends", func(t *testing.T) {
		addr, _ := serveTLS(t, false, func([]string) string { return "" })
		l := &Load{Addr: addr, TLS: trusted, Conns: 1, Pipeline: 1, Requests: 1, Workload: named(t, "get", 1)}
		if _, err := l.Run(t.Context()); !errors.Is(err, ErrClosed) {
			t.Errorf("%v, want %v", err, ErrClosed)
		}
	})
	t.Run("an unknown certificate", func(t *testing.T) {
		addr, got := serveTLS(t, false, func([]string) string { return "+OK\r\n" })
		l := &Load{Addr: addr, TLS: &tls.Config{RootCAs: x509.NewCertPool()}, Token: "secret", Conns: 1, Pipeline: 1, Requests: 1, Workload: named(t, "get", 1)}
		_, err := l.Run(t.Context())
		if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok || len(got()) > 0 {
			t.Errorf("%v, after %q", err, got())
		}
	})
}

// Large distinct values are made differently from small ones, but must not compress any better.
func TestLargeValuesDoNotCompressBetter(t *testing.T) {
	compressed := func(size int) int {
		w, err := Named("set", 1, size)
		if err != nil {
			t.Fatal(err)
		}
		w.Distinct = true
		var b bytes.Buffer
		z, _ := flate.NewWriter(&b, flate.DefaultCompression)
		for range 1 << 20 / size {
			_, _ = z.Write(w.nextValue())
		}
		_ = z.Close()
		return b.Len()
	}
	if small, large := compressed(largeValueBytes/2), compressed(largeValueBytes); large < small*99/100 {
		t.Errorf("a MiB of large values compresses to %d bytes, and one of small values to %d", large, small)
	}
}

func TestCheckOfNamespaces(t *testing.T) {
	for want, l := range map[string]Load{
		"namespaces: 10001":           {Conns: 1, Namespaces: NamespacesMax + 1},
		"tokens: 1 are too few":       {Conns: 2, Namespaces: 2, Tokens: []string{"a"}},
		"get needs at least 3":        {Conns: 2, Namespaces: 3, Workload: named(t, "get", 1)},
		"pubsub needs at least 2":     {Conns: 1, Workload: named(t, "pubsub", 1)},
		"list-queue needs at least 6": {Conns: 5, Namespaces: 3, Workload: named(t, "list-queue", 1)},
	} {
		l.Pipeline, l.Requests = 1, 1
		if err := l.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
