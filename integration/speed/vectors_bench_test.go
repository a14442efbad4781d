package speed

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// vectorSet is a data set of testdata/vectors.py.
type vectorSet struct {
	name       string
	dimensions int
	metric     string
}

// rowFile is consecutive rows of a file in -vectors.
type rowFile struct {
	t                      *testing.T
	file                   *os.File
	rowBytes, first, count int
}

func openRows(t *testing.T, name string, columns int) rowFile {
	f, err := os.Open(filepath.Join(*vectorsDir, name))
	cluster.Must(t, err)
	t.Cleanup(func() { f.Close() })
	size, err := f.Seek(0, io.SeekEnd)
	cluster.Must(t, err)
	return rowFile{t: t, file: f, rowBytes: 4 * columns, count: int(size) / (4 * columns)}
}

// row starts again after the last row.
func (r rowFile) row(i int) string {
	b := make([]byte, r.rowBytes)
	if _, err := r.file.ReadAt(b, int64((r.first+i%r.count)*r.rowBytes)); err != nil {
		r.t.Error(err)
	}
	return string(b)
}

// vectorBench measures one server through 16 connections.
type vectorBench struct {
	vectorSet
	t       *testing.T
	pid     int
	conns   [16]*cluster.RawClient
	results io.Writer
}

func newVectorBench(t *testing.T, set vectorSet, addr string, pid int) *vectorBench {
	b := &vectorBench{vectorSet: set, t: t, pid: pid, results: table(t, set.name+"\trecall@10\tper second\ttarget\tserver CPU us\tKB from disk")}
	for i := range b.conns {
		c, err := cluster.DialRaw(addr)
		cluster.Must(t, err)
		t.Cleanup(c.Close)
		b.conns[i] = c
	}
	return b
}

func (b *vectorBench) rows(suffix string) rowFile {
	return openRows(b.t, b.name+suffix+".f32", b.dimensions)
}

// do may be called from any goroutine. Its result is never empty.
func (b *vectorBench) do(c *cluster.RawClient, args ...string) []string {
	reply, err := c.Do(args...)
	if err != nil || strings.HasPrefix(reply[0], "-") {
		b.t.Errorf("%s: %q, %v", args[0], reply, err)
		return []string{""}
	}
	return reply
}

// each calls f on all connections with ascending numbers, while more allows it. It returns the number of calls.
func (b *vectorBench) each(more func(i int) bool, f func(c *cluster.RawClient, i int)) int {
	var next atomic.Int64
	var wg sync.WaitGroup
	for _, c := range b.conns {
		wg.Go(func() {
			for i := int(next.Add(1) - 1); more(i) && !b.t.Failed(); i = int(next.Add(1) - 1) {
				f(c, i)
			}
		})
	}
	if wg.Wait(); b.t.Failed() {
		b.t.FailNow()
	}
	return int(next.Load()) - len(b.conns)
}

// measure adds a line to the results. run returns the number of its operations.
func (b *vectorBench) measure(name, recall, target string, run func() int) {
	diskBytes := func() int64 { return kernelCount(b.t, fmt.Sprint(b.pid), "io", "read_bytes:") }
	began, cpu, disk := time.Now(), processorTime(b.t, b.pid), diskBytes()
	n := int64(run())
	fmt.Fprintf(b.results, "%s\t%s\t%.0f\t%s\t%d\t%d\n", name, recall, float64(n)/time.Since(began).Seconds(), target,
		(processorTime(b.t, b.pid)-cpu).Microseconds()/n, (diskBytes()-disk)/n/1000)
}

// measureQueries checks the recall of the queries that have answers, which warms the caches, and then times other queries for -speed.run.
func (b *vectorBench) measureQueries(name string, answers rowFile, recallMin float64, target string, query func(c *cluster.RawClient, i int) []string) {
	awaitIdle(b.t, b.pid)
	var found atomic.Int64
	b.each(func(i int) bool { return i < answers.count }, func(c *cluster.RawClient, i int) {
		keys := query(c, i)
		for want := range slices.Chunk([]byte(answers.row(i)), 4) {
			if slices.Contains(keys, fmt.Sprint(binary.LittleEndian.Uint32(want))) {
				found.Add(1)
			}
		}
	})
	recall, end := float64(found.Load())/float64(10*answers.count), time.Now().Add(*speedRun)
	b.measure(name, fmt.Sprintf("%.3f", recall), target, func() int {
		return b.each(func(int) bool { return time.Now().Before(end) }, func(c *cluster.RawClient, i int) { query(c, answers.count+i) })
	})
	if recall < recallMin {
		b.t.Errorf("%s: the recall is %.4f, want at least %.3f", name, recall, recallMin)
	}
}
