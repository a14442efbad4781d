package scan_test

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/rpc/porttest"
)

// The tests in this file hide from the import what it asks a source. It must never take that for a "no".

// censored is a connection on which replies lack some words. The replies that have them must fit in one read.
type censored struct {
	net.Conn
	words []string
}

func (c censored) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for _, word := range c.words {
		copy(p, bytes.ReplaceAll(p[:n], []byte(word), bytes.Repeat([]byte("_"), len(word))))
	}
	return n, err
}

func dialing(k *kvrockstest.Instance) func(context.Context) (*importer.Conn, error) {
	return func(ctx context.Context) (*importer.Conn, error) { return k.Dial(ctx, "") }
}

// redisWith starts a redis-server with the given options, and sends it commands.
func redisWith(t *testing.T, options []string, commands ...[]string) func() net.Conn {
	dialRaw := compare.RedisDial(t, options...)
	if _, err := compare.NewConn(dialRaw()).Do(commands...); err != nil {
		t.Fatal(err)
	}
	return dialRaw
}

// leftOut runs an import, and returns the kinds of what it has left out.
func leftOut(t *testing.T, s *scan.Source) (kinds string) {
	t.Helper()
	if err := s.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, n := range importer.ReportOf(s.Targets) {
		if n.Outcome == importer.LeftOut {
			kinds += n.Kind + " " + strings.Join(n.Names, " ") + "\n"
		}
	}
	return kinds
}

func TestKvrocksDatabasesWithoutConfig(t *testing.T) {
	k := kvrockstest.StartStandIn(t, kvrockstest.Options{Without: []string{"CONFIG"}, Config: map[string]string{"redis-databases": "6"}})
	k.DoLines("", "SET k zero", "SELECT 5", "SET k five")
	s, to := finishing(t, dialing(k))
	leftOut(t, s)
	to.expect([][2]string{{"GET k", "zero"}, {"SELECT 5", "+OK"}, {"GET k", "five"}})

	s, _ = finishing(t, dialing(kvrockstest.Start(t, kvrockstest.Options{Without: []string{"CONFIG", "SELECT"}})))
	if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "SELECT") {
		t.Errorf("without CONFIG and SELECT the import ends with %v", err)
	}
}

func TestInfoWithoutKeyspace(t *testing.T) {
	dialRaw := redisWith(t, nil, []string{"SET", "k", "zero"}, []string{"SELECT", "3"}, []string{"SET", "k", "three"})
	s, to := finishing(t, func(context.Context) (*importer.Conn, error) {
		return importer.NewConn(censored{dialRaw(), []string{"Keyspace", "db0:", "db3:"}}), nil
	})
	leftOut(t, s)
	to.expect([][2]string{{"GET k", "zero"}, {"SELECT 3", "+OK"}, {"GET k", "three"}})
}

// FLUSHALL publishes no event, and is noticed by the statistics of commands.
func TestInfoWithoutCommandStats(t *testing.T) {
	dialRaw := redisWith(t, []string{"--notify-keyspace-events", "EA"}, []string{"SET", "k", "v"})
	flush := sync.OnceFunc(func() {
		if _, err := compare.NewConn(dialRaw()).Do([]string{"FLUSHALL"}); err != nil {
			t.Error(err)
		}
	})
	var s *scan.Source
	s, to := finishing(t, func(context.Context) (*importer.Conn, error) {
		return importer.NewConn(hookConn{censored{dialRaw(), []string{"cmdstat"}}, "INFO", func() {
			if s.Copied.Load() {
				flush()
			}
		}}), nil
	})
	leftOut(t, s)
	to.expect([][2]string{{"EXISTS k", ":0"}})
}

func TestInfoWithoutClusterMode(t *testing.T) {
	_, bus, _ := net.SplitHostPort(porttest.Addr(t))
	dialRaw := compare.RedisDial(t, "--cluster-enabled", "yes", "--cluster-config-file", t.TempDir()+"/nodes.conf", "--cluster-port", bus)
	s, _ := finishing(t, func(context.Context) (*importer.Conn, error) {
		return importer.NewConn(censored{dialRaw(), []string{"cluster_enabled", "redis_mode", "server_mode"}}), nil
	})
	if err := s.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "node of a cluster") {
		t.Errorf("the import ends with %v", err)
	}
}

func TestRenamedCommandsAreReported(t *testing.T) {
	fields := map[string]string{"hash-encoding-mode": "field-expiration"}
	for command, tt := range map[string]struct {
		start func(testing.TB, kvrockstest.Options) *kvrockstest.Instance
		more  map[string]string
	}{"FUNCTION": {kvrockstest.Start, nil}, "FT._LIST": {kvrockstest.Start, nil}, "HPEXPIRETIME": {kvrockstest.StartStandIn, fields}} {
		k := tt.start(t, kvrockstest.Options{Without: []string{command}, Config: tt.more})
		k.DoLines("", "HSET h f v")
		s, to := finishing(t, dialing(k))
		if got := leftOut(t, s); !strings.Contains(got, command) || strings.Count(got, "\n") != 1 {
			t.Errorf("without %s the import leaves out %q", command, got)
		}
		to.expect([][2]string{{"HGETALL h", "f v"}})
	}
}

// Recent versions of Kvrocks have field expiries, except in hashes with the older encoding.
func TestKvrocksFieldExpiries(t *testing.T) {
	for mode, want := range map[string]string{"field-expiration": ":4102444800000 :-1", "legacy": ":-1 :-1"} {
		k := kvrockstest.StartStandIn(t, kvrockstest.Options{Config: map[string]string{"hash-encoding-mode": mode}})
		if k.DoLines("", "HSET h a 1 b 2"); mode != "legacy" {
			k.DoLines("", "HPEXPIREAT h 4102444800000 FIELDS 1 a")
		}
		s, to := finishing(t, dialing(k))
		if got := leftOut(t, s); got != "" {
			t.Errorf("%s: the import leaves out %q", mode, got)
		}
		to.expect([][2]string{{"HPEXPIRETIME h FIELDS 2 a b", want}})
		var same scan.Comparison
		if err := s.Compare(t.Context(), &same); err != nil || same.Keys != 1 || same.Different != 0 {
			t.Errorf("%s: the comparison ends with %v, %v", mode, same, err)
		}
	}
}
