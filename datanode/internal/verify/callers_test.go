package verify_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/datanode/internal/exporter"
)

// The callers, as indexes of keyCase.texts.
const (
	liveImport = iota
	scanImport
	export
	callerCount
)

// keyCase is a key, and the text with which each caller reports it. An empty text means that the caller accepts the key.
type keyCase struct {
	key string
	db  int
	// Commands, separated by semicolons, for both sides, and then for only one of them. KEY stands for the key.
	both, source, copy string
	texts              [callerCount]string
}

func keyCases() []keyCase {
	const (
		liveValue = "it is missing or different in ns"
		scanValue = "it has a different value in ns"
		stream    = "XADD KEY 1-1 f v;XGROUP CREATE KEY g 0"
	)
	missing := [...]string{liveValue, "it is missing in ns", "it is missing in the target"}
	extra := [...]string{"ns has it, and the source doesn't", "ns has it, and the source doesn't", "the target has it, and the namespace doesn't"}
	value := [...]string{liveValue, scanValue, "the target has a different value"}
	expiry := [...]string{"ns has a different expiry", "it has a different expiry in ns", "the target has a different expiry"}
	fieldExpiries := [...]string{"ns has different field expiries", scanValue, "the target has different field expiries"}
	const groupsText = " has different consumer groups, different pending entries or a different last id"
	groups := [...]string{"ns" + groupsText, scanValue, "the target" + groupsText}
	const optionsText = " has different options, labels or compaction rules"
	options := [...]string{"ns" + optionsText, scanValue, "the target" + optionsText}
	return []keyCase{
		{key: "equal", both: "SET KEY v PXAT 4102444800000"},
		{key: "equal-stream", both: stream + ";XREADGROUP GROUP g alice STREAMS KEY >"},
		{key: "equal-ints", both: "SIADD KEY 1 2"},
		{key: "set-order", source: "SADD KEY a b", copy: "SADD KEY b a"},
		{key: importer.ExportKey + ":other", copy: "SET KEY v"},
		{key: "missing", source: "SET KEY v", texts: missing},
		{key: "missing-database", db: 2, source: "SET KEY v", texts: missing},
		{key: "extra", copy: "SET KEY v", texts: extra},
		{key: "extra-database", db: 3, copy: "SET KEY v", texts: extra},
		{key: "type", source: "SADD KEY v", copy: "RPUSH KEY v", texts: value},
		{key: "string", source: "SET KEY a", copy: "SET KEY b", texts: value},
		{key: "list", source: "RPUSH KEY a b", copy: "RPUSH KEY b a", texts: value},
		{key: "set", both: "SADD KEY a", copy: "SADD KEY b", texts: value},
		{key: "hash", source: "HSET KEY f a", copy: "HSET KEY f b", texts: value},
		{key: "score", source: "ZADD KEY 1 m", copy: "ZADD KEY 2 m", texts: value},
		{key: "entry", source: "XADD KEY 1-1 f a", copy: "XADD KEY 1-1 f b", texts: value},
		{key: "document", source: "JSON.SET KEY $ [1]", copy: "JSON.SET KEY $ [2]", texts: value},
		{key: "filter", source: "BF.ADD KEY a", copy: "BF.ADD KEY b", texts: value},
		{key: "sample", source: "TS.ADD KEY 1 1", copy: "TS.ADD KEY 1 2", texts: value},
		{key: "digest", both: "TDIGEST.CREATE KEY", copy: "TDIGEST.ADD KEY 1", texts: value},
		{key: "ints", source: "SIADD KEY 1 2", copy: "SIADD KEY 1 3", texts: value},
		{key: "ints-as-set", source: "SIADD KEY 1 2", copy: "SADD KEY 2 1", texts: [callerCount]string{liveImport: liveValue}},
		{key: "ints-as-other-set", source: "SIADD KEY 1 2", copy: "SADD KEY 1 3", texts: value},
		{key: "set-as-ints", source: "SADD KEY 1 2", copy: "SIADD KEY 1 2", texts: value},
		{key: "expiry", source: "SET KEY v PXAT 4102444800001", copy: "SET KEY v PXAT 4102444800000", texts: expiry},
		{key: "no-expiry", source: "SET KEY v PXAT 4102444800000", copy: "SET KEY v", texts: expiry},
		{key: "field-expiry", both: "HSET KEY f v", source: "HPEXPIREAT KEY 4102444800000 FIELDS 1 f", texts: fieldExpiries},
		{key: "group", both: stream, source: "XGROUP CREATE KEY other 0", texts: groups},
		{key: "pending", both: stream + ";XREADGROUP GROUP g alice STREAMS KEY >", copy: "XACK KEY g 1-1", texts: groups},
		{key: "label", source: "TS.CREATE KEY LABELS a b", copy: "TS.CREATE KEY LABELS a c", texts: options},
		{key: "policy", source: "TS.CREATE KEY DUPLICATE_POLICY MIN", copy: "TS.CREATE KEY DUPLICATE_POLICY MAX", texts: options},
	}
}

// Each caller finds each kind of difference, reports it once, and accepts the other keys.
func TestEveryCallerFindsEveryDifference(t *testing.T) {
	t.Parallel()
	for caller, c := range [callerCount]struct {
		name    string
		compare func(t *testing.T, source, target importer.Address) (keys int64, lines []string)
	}{liveImport: {"live import", compareLive}, scanImport: {"scan", compareScan}, export: {"export", compareExport}} {
		// An export lists only its first 20 differences.
		for cases := range slices.Chunk(keyCases(), 20) {
			t.Run(c.name, func(t *testing.T) {
				t.Parallel()
				node := commandtest.New(t)
				var wantKeys int64
				var want []string
				for _, k := range cases {
					k.write(t, node, commandtest.AWriteSecret, k.source)
					k.write(t, node, commandtest.BWriteSecret, k.copy)
					if k.both+k.source != "" {
						wantKeys++
					}
					if k.texts[caller] != "" {
						want = append(want, fmt.Sprintf("%q in database %d: %s", k.key, k.db, k.texts[caller]))
					}
				}
				keys, got := c.compare(t, listen(t, node, commandtest.AWriteSecret), listen(t, node, commandtest.BWriteSecret))
				slices.Sort(got)
				slices.Sort(want)
				if keys != wantKeys || !slices.Equal(got, want) {
					t.Errorf("%d keys are compared:\n%s\n\nwant %d:\n%s", keys, strings.Join(got, "\n"), wantKeys, strings.Join(want, "\n"))
				}
			})
		}
	}
}

func (k keyCase) write(t *testing.T, node *commandtest.Bench, secret, own string) {
	session := node.Session(t, secret)
	for line := range strings.SplitSeq(fmt.Sprintf("SELECT %d;%s;%s", k.db, k.both, own), ";") {
		if line == "" {
			continue
		}
		if reply := node.Do(t, session, strings.Fields(strings.ReplaceAll(line, "KEY", k.key))...); strings.HasPrefix(reply, "-") {
			t.Fatalf("%s: %s", line, reply)
		}
	}
}

func lineOf(d importer.Difference) string {
	return fmt.Sprintf("%q in database %d: %s", d.Key, d.DB, fmt.Sprintf(d.What, "ns"))
}

func targetsAt(to importer.Address) []*importer.Target {
	return []*importer.Target{{Config: importer.Config{Dial: to.Dial}}}
}

func compareLive(t *testing.T, source, target importer.Address) (keys int64, lines []string) {
	l := importer.Live{Source: source, Routes: importer.Routes{Targets: targetsAt(target)}}
	sum, err := l.Verify(t.Context(), func(d importer.Difference) { lines = append(lines, lineOf(d)) })
	if err != nil || sum.Different != int64(len(lines)) {
		t.Errorf("the comparison ends with %+v, %v", sum, err)
	}
	return sum.Keys, lines
}

func compareScan(t *testing.T, source, target importer.Address) (keys int64, lines []string) {
	s := scan.Source{
		Dial: source.Dial, Targets: targetsAt(target), Log: slog.New(slog.NewTextHandler(t.Output(), nil)), Now: time.Now,
		Route: func(db int) (int, int, error) { return 0, db, nil },
	}
	var c scan.Comparison
	if err := s.Compare(t.Context(), &c); err != nil || c.Different != int64(len(c.First)) {
		t.Errorf("the comparison ends with %+v, %v", c.Verified, err)
	}
	for _, d := range c.First {
		lines = append(lines, lineOf(d))
	}
	return c.Keys, lines
}

func compareExport(t *testing.T, source, target importer.Address) (keys int64, lines []string) {
	e := exporter.Export{Config: exporter.Config{Dial: source.Dial, To: target, Log: slog.New(slog.NewTextHandler(t.Output(), nil))}}
	result, err := e.Verify(t.Context())
	c := result.Comparison
	if c == nil || c.Different != int64(len(c.First)) || (err != nil) != (c.Different > 0) {
		t.Fatalf("the comparison ends with %+v, %v", c, err)
	}
	return c.Keys, c.First
}

// listen serves a namespace of the node on a loopback socket.
func listen(t *testing.T, node *commandtest.Bench, secret string) importer.Address {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	context.AfterFunc(t.Context(), func() { _ = l.Close() })
	t.Cleanup(serving.Wait)
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	serving.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			session, err := importertest.Dial(t, node, secret, func([]string) bool { return false })
			if err != nil {
				t.Error(err)
				_ = client.Close()
				return
			}
			serving.Go(func() { relay(session.Conn, client) })
			serving.Go(func() { relay(client, session.Conn) })
		}
	})
	return importer.Address{Network: "tcp", Host: l.Addr().String()}
}
