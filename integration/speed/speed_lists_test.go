package speed

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

const listElements, listEdits = 50_000, 1000

// TestSpeedLists measures LREM and LINSERT in a list of 100-byte elements, beside LPOS of random elements before and between the
// edits. LPOS gets slower once the rows have left the write buffer. The targets are a mean of at most three times LPOS, and less
// than 200 KB written. With -speed.beside it also measures another build.
func TestSpeedLists(t *testing.T) {
	if !*speed {
		t.Skip("needs -speed: it wants the machine for itself")
	}
	paths := []string{programtest.Path(t)}
	if *speedBeside != "" {
		paths = append(paths, *speedBeside)
	}
	w := table(t, "program\tedit\tmean, ms\tmost, ms\tLPOS before, ms\tLPOS between, ms\tmean / LPOS between\twritten to files, KB")
	for _, c := range []struct {
		name string
		edit func(l *speedList)
	}{
		{"LREM random", func(l *speedList) { l.remove(l.random()) }},
		{"LREM middle", func(l *speedList) { l.remove(len(l.elements) / 2) }},
		{"LINSERT random", func(l *speedList) { l.insert(l.random()) }},
		{"LINSERT middle", func(l *speedList) { l.insert(listElements / 2) }},
		{"both random", func(l *speedList) {
			if len(l.elements) > listElements {
				l.remove(l.random())
			} else {
				l.insert(l.random())
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			for i, path := range paths {
				p := cluster.NewProcess(t, "server")
				p.Program = path
				p.Start()
				p.WaitReady()
				l := newSpeedList(t, p.RESPAddr)
				find := func(l *speedList) { l.do("LPOS", "l", l.elements[l.random()]) }
				// The process's writes include the log, flushes and compactions.
				written := func() float64 { return float64(kernelCount(t, strconv.Itoa(p.PID()), "io", "write_bytes:")) }
				before, _ := l.measure(listEdits/4, find)
				start, between := written(), 0.0
				mean, most := l.measure(listEdits, func(l *speedList) {
					find(l)
					between += microseconds(l.took) / 1000 / listEdits
					c.edit(l)
				})
				fmt.Fprintf(w, "%s\t%s\t%.1f\t%.0f\t%.1f\t%.1f\t%.2f\t%.1f\n", []string{"this", "beside"}[i], c.name, mean, most, before, between,
					mean/between, (written()-start)/listEdits/1000)
				p.Stop()
			}
		})
	}
}

// speedList is the list "l" on a server, and a copy of its elements.
type speedList struct {
	t        *testing.T
	conn     *cluster.RawClient
	rng      *rand.Rand
	elements []string
	took     time.Duration // The duration of the last command.
}

func newSpeedList(t *testing.T, addr string) *speedList {
	conn, err := cluster.DialRaw(addr)
	cluster.Must(t, err)
	t.Cleanup(conn.Close)
	l := &speedList{t: t, conn: conn, rng: rand.New(rand.NewPCG(1, 2))}
	for range listElements {
		l.elements = append(l.elements, l.newElement())
	}
	for part := range slices.Chunk(l.elements, 500) {
		l.do(append([]string{"RPUSH", "l"}, part...)...)
	}
	return l
}

// newElement returns 100 random hexadecimal digits.
func (l *speedList) newElement() (element string) {
	for len(element) < 100 {
		element += fmt.Sprintf("%05x", l.rng.IntN(1<<20))
	}
	return element
}

func (l *speedList) random() int { return l.rng.IntN(len(l.elements)) }

func (l *speedList) do(args ...string) {
	began := time.Now()
	expectReply(l.t, l.conn, args...)
	l.took = time.Since(began)
}

func (l *speedList) remove(at int) {
	l.do("LREM", "l", "1", l.elements[at])
	l.elements = slices.Delete(l.elements, at, at+1)
}

func (l *speedList) insert(after int) {
	l.elements = slices.Insert(l.elements, after+1, l.newElement())
	l.do("LINSERT", "l", "AFTER", l.elements[after], l.elements[after+1])
}

// measure calls command n times, and returns the mean and the longest duration of its last request, in milliseconds.
func (l *speedList) measure(n int, command func(*speedList)) (mean, most float64) {
	for range n {
		command(l)
		ms := microseconds(l.took) / 1000
		mean, most = mean+ms/float64(n), max(most, ms)
	}
	return mean, most
}
