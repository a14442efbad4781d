package blackbox

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func (n *node) withRows(f func(store.IndexRows)) {
	s := n.bench.Node.Data
	defer s.Enter().Leave()
	var tx store.Tx
	s.Namespace(commandtest.DefaultID).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	defer tx.End()
	f(store.Indexes(&tx, tx.DB(0)))
	n.must(tx.Commit(store.Async))
}

func (n *node) bytes() int64 { return n.bench.Node.Data.Usage(commandtest.DefaultID).Bytes }

// A value of the same size changes only its own row, and not the key row of a large hash.
func TestVectorOverwrittenInPlace(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE UINT8 DIM 32000 DISTANCE_METRIC L2", "OK") // That is too large for a packed hash.
	vector := func(element string) string { return strings.Repeat(element, 32000) }
	n.Must("HSET", "fixed", "v", vector("m"))
	for _, element := range []string{"a", "z", "a"} {
		n.Must("HSET", "changing", "v", vector(element))
		if got := n.Must("FT.SEARCH", "i", "*=>[KNN 1 @v $v]", "PARAMS", "2", "v", vector(element), "NOCONTENT", "DIALECT", "2"); got[1] != "changing" {
			t.Fatalf("the nearest to %s is %s", element, got[1])
		}
	}
	n.verify()
}

func TestExpiredNumbersAndVectorsAreHidden(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.paused.Store(true)
	n.expect("FT.CREATE i SCHEMA n NUMERIC v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2", "OK")
	n.expect("HSET a n 1 v a other x", "3")
	n.expect("HSET b n 2 v b", "2")
	n.expect("HPEXPIRE a 10 FIELDS 2 n v", "1 1")
	for _, want := range []string{"a", "b"} {
		for _, args := range [][]string{{"*=>[KNN 1 @v $v]"}, {"@n:[0 5]"}, {"*", "SORTBY", "n"}} {
			if got := n.Must(append(append([]string{"FT.SEARCH", "i"}, args...), "PARAMS", "2", "v", "a", "DIALECT", "2")...); got[1] != want {
				t.Errorf("%s: got %q, want %s first", args, got, want)
			}
		}
		n.nowMS.Add(10)
	}
}

func TestSnapshotIgnoresNewerCachedDocument(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i SCHEMA tag TAG", "OK")
	n.expect("HSET key other old", "1")
	s := n.bench.Node.Data
	defer s.Enter().Leave()
	var tx store.Tx
	s.Namespace(commandtest.DefaultID).Begin(&tx, store.TxOptions{})
	defer tx.End()
	db := index.Open(&tx, tx.DB(0), new(search.Meter))
	r := db.Read(db.Find("i"))
	n.expect("HSET key other new", "0")
	if got, _ := r.Load([]byte("key")).Field("other"); string(got) != "old" {
		t.Errorf("the snapshot has the value %q", got)
	}
	n.expect("HGET key other", "new")
}

func TestFirstOfSeveralNumbersSorts(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i ON JSON SCHEMA $ AS n NUMERIC", "OK")
	n.expect("JSON.MSET low $ 4 middle $ [5,0,9] high $ 6", "OK")
	n.expect("FT.SEARCH i * NOCONTENT SORTBY n ASC LIMIT 0 1", "3 low")
	n.expect("FT.SEARCH i * NOCONTENT SORTBY n DESC LIMIT 0 1", "3 high")
}

func TestDocumentThatCannotBeIndexed(t *testing.T) {
	t.Parallel()
	var distinct strings.Builder
	for i := range index.PostingsMax + 1 {
		fmt.Fprint(&distinct, i, ",")
	}
	n := newNode(t, 0)
	n.expect("FT.CREATE i SCHEMA text TEXT NOSTEM tag TAG n NUMERIC at GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2", "OK")
	for _, c := range sizetest.Sample(t, 2, []struct{ field, value, reason string }{
		{"n", "nan", "field 'n': invalid numeric value"},
		{"at", "0,90", "field 'at': invalid position"},
		{"v", "short", "12"},
		{"text", distinct.String(), "100000"},
		{"tag", distinct.String(), "100000"},
		{"text", strings.Repeat("x", index.TermBytesMax+1), "65536"},
		{"tag", strings.Repeat("x", index.TermBytesMax+1), "65536"},
		{"text", strings.Repeat(" ", index.ValueBytesMax+1), "16777216"},
	}) {
		n.Must("HSET", "key", "other", "x", c.field, c.value)
		n.expect("FT.SEARCH i * NOCONTENT", "0")
		if reason := n.Info("i", "last indexing error"); !strings.Contains(reason, c.reason) || n.Info("i", "last indexing error key") != "key" {
			t.Errorf("%s: the reason is %q, want %q", c.field, reason, c.reason)
		}
		n.expect("HDEL key "+c.field, "1")
		n.expect("FT.SEARCH i * NOCONTENT", "1 key")
	}
}

func TestDroppedIndexFreesItsBytesAfterRestart(t *testing.T) {
	t.Parallel()
	n := newNode(t, 2000)
	for range n.Keys {
		n.Do(n.NewDocument()...)
	}
	before := n.bytes()
	n.CreateIndexes()
	n.awaitBackfills()
	n.paused.Store(true)
	for _, name := range n.Must("FT._LIST") {
		n.Must("FT.DROPINDEX", name)
	}
	if n.bytes() < 2*before {
		t.Fatalf("the namespace has %d bytes with indexes, and %d without", n.bytes(), before)
	}
	n.must(n.bench.Node.Data.Close()) // It flushes, so no replayed entry reminds the store of the work.
	n.serve(store.Open(n.options(n.disk)))
	n.paused.Store(false)
	n.await("the deletion", func() bool { return n.bytes() == before })
	n.verify()
}

func TestVerifyFindsEachMissingAndSurplusRow(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.paused.Store(true)
	n.expect("FT.CREATE i SCHEMA text TEXT tag TAG INDEXMISSING n NUMERIC v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2", "OK")
	n.expect("HSET a text jumping n 1 v a", "3")
	n.expect("HSET b tag red", "1")
	n.expect("HSET c n invalid", "1")
	all := map[string][]byte{}
	n.withRows(func(rows store.IndexRows) {
		for name, value := range rows.Scan(nil, nil) {
			all[string(name)] = bytes.Clone(value)
		}
	})
	if len(all) < 15 {
		t.Fatalf("the index has only %d rows", len(all))
	}
	for name, value := range all {
		surplus := []byte(name[:len(name)-1] + "~")
		n.withRows(func(rows store.IndexRows) { rows.Put(surplus, value, store.NoRow) })
		if len(n.findings()) == 0 {
			t.Errorf("the surplus row %q isn't noticed", surplus)
		}
		n.withRows(func(rows store.IndexRows) {
			rows.Delete(surplus, len(value))
			rows.Delete([]byte(name), len(value))
		})
		if len(n.findings()) == 0 {
			t.Errorf("the missing row %q isn't noticed", name)
		}
		n.withRows(func(rows store.IndexRows) { rows.Put([]byte(name), value, store.NoRow) })
	}
	n.verify()
}
