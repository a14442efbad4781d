package command_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/tidwall/redcon"
)

// TestP6Tracking: a tracking client gets no invalidations from another namespace, even with BCAST, and can't redirect to another
// namespace's session.
func TestP6Tracking(t *testing.T) {
	b := commandtest.New(t)
	a, all, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	b.Do(t, a, "HELLO", "3")
	b.Do(t, all, "HELLO", "3")
	exectest.Expect(t, b, a, "CLIENT TRACKING ON", "+OK\r\n", "GET k", "_\r\n")
	exectest.Expect(t, b, all, "CLIENT TRACKING ON BCAST", "+OK\r\n")
	exectest.Expect(t, b, other, "SET k 1", "+OK\r\n", "FLUSHALL", "+OK\r\n",
		"CLIENT TRACKING ON REDIRECT "+strconv.FormatInt(a.ID, 10), "-ERR The client ID you want redirect to does not exist\r\n")
	if got := exectest.Pushed(a) + exectest.Pushed(all); got != "" {
		t.Errorf("another namespace's keys: %q", got)
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SET k 1", "+OK\r\n")
	for _, s := range []*command.Session{a, all} {
		if got := exectest.Pushed(s); !strings.HasSuffix(got, exectest.Frame("*", "k")) {
			t.Errorf("of a key of the own namespace came %q", got)
		}
	}
	if info := b.Do(t, other, "INFO", "everything"); !strings.Contains(info, "tracking_clients:0\r\n") || !strings.Contains(info, "tracking_total_keys:0\r\n") {
		t.Errorf("another namespace's clients are counted in %q", info)
	}
}

// TestTrackedKeysAreBounded: keys that are evicted from the tracking table are invalidated, and another namespace's keys aren't evicted.
func TestTrackedKeysAreBounded(t *testing.T) {
	b := commandtest.New(t)
	a, other, admin := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret), b.Session(t, commandtest.AdminSecret)
	exectest.Expect(t, b, admin, "CONFIG SET tracking-table-max-keys 10", "+OK\r\n")
	b.Do(t, other, "HELLO", "3")
	exectest.Expect(t, b, other, "CLIENT TRACKING ON", "+OK\r\n", "GET own", "_\r\n")
	b.Do(t, a, "HELLO", "3")
	exectest.Expect(t, b, a, "CLIENT TRACKING ON", "+OK\r\n")
	var heard strings.Builder
	for i := range 50 {
		key := "k" + strconv.Itoa(i)
		got := b.Do(t, a, "GET", key)
		heard.WriteString(got)
		if front, _, _ := strings.Cut(got, "_\r\n"); strings.Contains(front, exectest.Frame("*", key)) {
			t.Errorf("%s was to be forgotten before its value came, and stays for ever: %q", key, got)
		}
	}
	heard.WriteString(exectest.Pushed(a))
	if n := strings.Count(heard.String(), "invalidate"); n != 41 {
		t.Errorf("%d keys were told to be forgotten", n)
	}
	if got := exectest.Pushed(other); got != "" {
		t.Errorf("a namespace with one key made room: %q", got)
	}
}

// TestTrackedScripts: a script's reads are tracked even if it declares no keys and so has to run twice.
func TestTrackedScripts(t *testing.T) {
	b := commandtest.New(t)
	a, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, a, "HELLO", "3")
	exectest.Expect(t, b, a, "CLIENT TRACKING ON", "+OK\r\n")
	for _, script := range []string{"return redis.call('GET', 'k')", "return redis.call('GET', 'k') -- again", "return redis.call('GET', 'k')"} {
		if got := b.Do(t, a, "EVAL", script, "0") + exectest.Pushed(a); strings.Contains(got, "invalidate") {
			t.Errorf("%s has invalidated its caller's cache: %q", script, got)
		}
		b.Do(t, other, "EVAL", "return redis.call('SET', 'k', 1)", "0")
		if got := exectest.Pushed(a); !strings.HasSuffix(got, exectest.Frame("*", "k")) {
			t.Errorf("after %s it heard %q", script, got)
		}
	}
}

// BenchmarkTrackedGet measures GETs in pipelines of 16, without a socket, on three connections: one without tracking, one that tracks and
// has read the keys before, and one that reads them for the first time. They are interleaved and their medians are compared, so that a busy
// machine affects all alike. The metrics "again" and "first" are the last two connections' speeds relative to the first.
func BenchmarkTrackedGet(b *testing.B) {
	const keys, pipeline = 4096, 16
	node := commandtest.New(b)
	writer := node.Session(b, commandtest.AWriteSecret)
	names := make([][]byte, keys)
	for i := range names {
		names[i] = []byte("key:" + strconv.Itoa(i))
		node.Do(b, writer, "SET", string(names[i]), "value")
	}
	open := func(tracks bool) *command.Session {
		s := node.Session(b, commandtest.AReadSecret)
		node.Do(b, s, "HELLO", "3")
		if tracks {
			node.Do(b, s, "CLIENT", "TRACKING", "ON")
		}
		return s
	}
	sessions := [...]*command.Session{open(false), open(true), open(true)}
	var took [len(sessions)][]time.Duration
	cmds := make([]redcon.Command, pipeline)
	n := 0
	for b.Loop() {
		if n%keys == 0 {
			node.Registry.Remove(sessions[2])
			sessions[2] = open(true)
		}
		for i := range cmds {
			cmds[i] = redcon.Command{Args: [][]byte{[]byte("GET"), names[(n+i)%keys]}}
		}
		for i := range sessions {
			way := (n/pipeline + i) % len(sessions) // rotates which session touches the rows first
			s := sessions[way]
			began := time.Now()
			s.Out.Reset(1 << 20)
			if err := node.Executor.Execute(b.Context(), s, cmds, func() error { return nil }); err != nil {
				b.Fatal(err)
			}
			if n >= keys { // the warm-up is over
				took[way] = append(took[way], time.Since(began))
			}
		}
		n += pipeline
	}
	if len(took[0]) == 0 {
		return
	}
	var median [len(sessions)]float64
	for i, list := range took {
		slices.Sort(list)
		median[i] = float64(list[len(list)/2])
	}
	b.ReportMetric(median[0]/pipeline, "ns/GET")
	b.ReportMetric(median[0]/median[1], "again")
	b.ReportMetric(median[0]/median[2], "first")
}
