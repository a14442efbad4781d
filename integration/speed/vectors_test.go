package speed

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// These flags measure vector search. Recall is asserted. Rates are printed beside their targets, and need an idle machine:
//
//	python3 integration/speed/testdata/vectors.py DIR
//	go test ./integration/speed -run TestVectors -vectors DIR -v -timeout 1h
var (
	vectorsDir    = flag.String("vectors", "", "measure vector search with the data sets in this directory, which testdata/vectors.py writes")
	vectorsModule = flag.String("vectors.redisearch", "", "the path of an optimized RediSearch module, to compare writes with")
)

// TestVectors sends HSET and FT.SEARCH through 16 connections, without pipelining and with default settings. The images are Fashion-MNIST,
// and testdata/vectors.py describes the other data sets. Processor time is the server's.
func TestVectors(t *testing.T) {
	if *vectorsDir == "" {
		t.Skip("needs -vectors: it measures for minutes, and wants the machine for itself")
	}
	for _, set := range []vectorSet{{"images", 784, "L2"}, {"clusters", 768, "COSINE"}, {"text", 768, "COSINE"}} {
		t.Run(set.name, func(t *testing.T) { testVectorRecall(t, set) })
	}
	for _, set := range []vectorSet{{"duplicates", 128, "COSINE"}, {"chunks", 384, "COSINE"}} {
		t.Run(set.name, func(t *testing.T) { testUnlikeQueries(t, set) })
	}
	t.Run("writes", testVectorWrites)
	t.Run("million", testVectorMillion)
	t.Run("tenants", testVectorTenants)
}

func testVectorRecall(t *testing.T, set vectorSet) {
	p := cluster.StartServer(t)
	b := newVectorBench(t, set, p.RESPAddr, p.PID())
	b.create("hnsw", "HNSW")
	b.load("load", b.rows(""), 1)
	b.search("HNSW", "hnsw", "", 1, 0.95, "500")
	b.search("filter of 10%", "hnsw", "", 10, 0.95, "")
	b.search("filter of 1%", "hnsw", "", 100, 0.95, "")

	b.create("flat", "FLAT")
	b.awaitIndex("flat")
	b.search("FLAT", "flat", "", 1, 0.999, "")
	b.search("FLAT, filter of 10%", "flat", "", 10, 0.999, "")
	b.search("FLAT, filter of 1%", "flat", "", 100, 0.999, "")
	b.do(b.conns[0], "FT.DROPINDEX", "flat")

	b.load("replace half", b.rows("-shifted"), 2)
	b.search("shifted", "hnsw", "-shifted", 1, 0.93, "")
	b.search("shifted, filter of 10%", "hnsw", "-shifted", 10, 0.93, "")
	b.search("shifted, filter of 1%", "hnsw", "-shifted", 100, 0.93, "")
}

// testUnlikeQueries measures queries from another distribution than the stored vectors.
func testUnlikeQueries(t *testing.T, set vectorSet) {
	p := cluster.StartServer(t)
	b := newVectorBench(t, set, p.RESPAddr, p.PID())
	b.create("hnsw", "HNSW")
	b.load("load", b.rows(""), 1)
	b.search("HNSW", "hnsw", "", 1, 0.9, "")
	b.search("HNSW, once tuned", "hnsw", "", 1, 0.9, "")
	b.search("filter of 10%", "hnsw", "", 10, 0.9, "")
}

// testVectorWrites compares the first 30,000 writes, because RediSearch takes minutes for all of them.
func testVectorWrites(t *testing.T) {
	if *vectorsModule == "" {
		t.Skip("needs -vectors.redisearch")
	}
	set, p := vectorSet{"clusters", 768, "COSINE"}, cluster.StartServer(t)
	b := newVectorBench(t, set, p.RESPAddr, p.PID())
	rows := b.rows("")
	rows.count = 30_000
	b.create("hnsw", "HNSW")
	b.load("Atoll", rows, 1)
	p.Stop()

	pidFile := t.TempDir() + "/pid"
	addr, _ := cluster.StartRedis(t, *speedRedis, "--loadmodule", *vectorsModule, "--pidfile", pidFile)
	b = newVectorBench(t, set, addr, 0)
	_, err := fmt.Sscan(cluster.ReadText(pidFile), &b.pid)
	cluster.Must(t, err)
	b.create("hnsw", "HNSW")
	b.measure("RediSearch", "", "", func() int { b.write(rows, 1); return rows.count })
}

// startVectorContainer starts a server in a container of -speed.memory, for the million vectors.
func startVectorContainer(t *testing.T) (*vectorBench, *cluster.Process) {
	c, p := startAtollContainer(t, []string{cluster.BuildImage(t) + ":test"})
	t.Cleanup(func() { t.Logf("peak resident memory: %d MiB", c.count("status", "VmHWM:")>>10) })
	return newVectorBench(t, vectorSet{"million", 768, "COSINE"}, c.addr, c.pid), p
}

func testVectorMillion(t *testing.T) {
	b, _ := startVectorContainer(t)
	b.create("hnsw", "HNSW")
	b.load("load", b.rows(""), 1)
	b.search("HNSW", "hnsw", "", 1, 0.9, "100")
}

// testVectorTenants gives each tenant a FLAT index, as most libraries do. The queries take the tenants in turn, which is the worst order for caches.
func testVectorTenants(t *testing.T) {
	const tenants, vectors = 1000, 1000
	b, p := startVectorContainer(t)
	createTenants(t, p.Admin(), 16, 1, tenants)
	secret := func(tenant int) string { return fmt.Sprintf("the-secret-of-%08d", tenant%tenants+1) }
	awaitToken(p, secret(tenants-1))
	rows, queries := b.rows(""), b.rows("-queries")
	b.measure("load", "", "", func() int {
		for tenant := range tenants {
			for _, c := range b.conns {
				b.do(c, "AUTH", secret(tenant))
			}
			b.create("flat", "FLAT")
			rows.first, rows.count = tenant*vectors, vectors
			b.write(rows, 1)
		}
		b.awaitIndex("flat")
		return tenants * vectors
	})
	b.measureQueries("FLAT", openRows(t, "tenants.i32", 10), 0.999, "", func(c *cluster.RawClient, i int) []string {
		b.do(c, "AUTH", secret(i))
		return b.nearest(c, "flat", "*", queries.row(i))
	})
}

func (b *vectorBench) create(index, algorithm string) {
	b.do(b.conns[0], "FT.CREATE", index, "SCHEMA", "of3", "TAG", "of10", "TAG", "of100", "TAG",
		"v", "VECTOR", algorithm, "6", "TYPE", "FLOAT32", "DIM", strconv.Itoa(b.dimensions), "DISTANCE_METRIC", b.metric)
}

// write stores row i under the key i*every, without pipelining. The tags are the same for each pair of keys, so that a filter passes
// both replaced vectors and others.
func (b *vectorBench) write(rows rowFile, every int) {
	b.each(func(i int) bool { return i < rows.count }, func(c *cluster.RawClient, i int) {
		key := i * every
		b.do(c, "HSET", strconv.Itoa(key), "v", rows.row(i), "of3", strconv.Itoa(key/2%3), "of10", strconv.Itoa(key/2%10), "of100", strconv.Itoa(key/2%100))
	})
}

// load measures writes, including the background work on the index that they cause.
func (b *vectorBench) load(name string, rows rowFile, every int) {
	b.measure(name, "", "3000", func() int {
		b.write(rows, every)
		b.awaitIndex("hnsw")
		return rows.count
	})
}

func (b *vectorBench) awaitIndex(index string) {
	for ; !b.t.Failed(); time.Sleep(50 * time.Millisecond) {
		reply := b.do(b.conns[0], "FT.INFO", index)
		value := func(name string) string {
			at := slices.Index(reply, name)
			if at < 0 {
				b.t.Fatalf("FT.INFO lacks %s: %q", name, reply)
			}
			return reply[at+1]
		}
		if value("indexing") == "0" && value("vector_backlog") == "0" {
			b.t.Logf("%s probes %s of %s partitions, for a measured recall of %s", index, value("vector_probes"), value("vector_partitions"), value("vector_recall"))
			return
		}
	}
}

// nearest returns the keys of the ten nearest documents.
func (b *vectorBench) nearest(c *cluster.RawClient, index, filter, query string) []string {
	return b.do(c, "FT.SEARCH", index, filter+"=>[KNN 10 @v $q]", "PARAMS", "2", "q", query, "NOCONTENT", "DIALECT", "2")[1:]
}

// search measures queries whose filter passes one in every documents.
func (b *vectorBench) search(name, index, variant string, every int, recallMin float64, target string) {
	filter, queries := "*", b.rows(variant+"-queries")
	if every > 1 {
		filter = fmt.Sprintf("(@of%d:{0})", every)
	}
	answers := openRows(b.t, fmt.Sprintf("%s%s-every-%d.i32", b.name, variant, every), 10)
	b.measureQueries(name, answers, recallMin, target, func(c *cluster.RawClient, i int) []string { return b.nearest(c, index, filter, queries.row(i)) })
	b.awaitIndex(index) // It logs the recall that the server reports.
}
