package resp

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

const coldKeys = 40

// coldValue is larger than a block, so each key costs its own disk read.
func coldValue(i int) string { return strings.Repeat(fmt.Sprintf("%04d", i), 1750) }

func coldReply(i int) string { return "$7000\r\n" + coldValue(i) + "\r\n" }

// startCold serves a node whose default namespace has the keys k0, k1 and so on, and a hash h with such fields, all on disk.
func startCold(t *testing.T) (*rig, *storetest.SlowDisk) {
	data, disk := storetest.OpenCold(t, func(s *store.Store) {
		b := commandtest.NewOver(t, s)
		session := b.Session(t, commandtest.DefaultSecret)
		b.Pipeline(t, session, []string{"SET", "i", coldValue(0)}) // It shares the first block, which opening the store reads, with h.
		for i := range coldKeys {
			b.Pipeline(t, session, []string{"SET", fmt.Sprint("k", i), coldValue(i)}, []string{"HSET", "h", fmt.Sprint("k", i), coldValue(i)})
		}
	})
	return startOn(t, commandtest.NewOver(t, data), true, Limits{Threads: 1}, nil), disk
}

// dialParked connects n clients, and waits until the event loop serves them. The first one opens the sstables.
func (r *rig) dialParked(t *testing.T, n int) (clients []*client) {
	for range n {
		clients = append(clients, r.dial(t))
	}
	clients[0].say(fmt.Sprintf("STRLEN k%d\r\n", coldKeys-1), 1)
	r.parkAgain(t, n, clients...)
	return clients
}

// The reads of several connections, of a pipeline and of one command all reach the disk at the same time. Meanwhile they hold neither the
// event loop nor the locks of their keys.
func TestDiskReadsDelayNobody(t *testing.T) {
	r, disk := startCold(t)
	c := r.dialParked(t, 5)
	release := disk.BlockReads(t)
	requests := []string{"GET k0\r\n", "GET k1\r\nGET k2\r\nPING\r\nGET k3\r\n", "MGET k4 k5 k6\r\n", "SET k7 new\r\n"}
	for i, request := range requests {
		_, _ = io.WriteString(c[i], request)
	}
	until(t, "eight reads in flight", func() bool { return disk.Waiting.Load() == 8 })
	_, _ = io.WriteString(c[0], "ECHO later\r\n")
	// DBSIZE and SWAPDB need no row, and SWAPDB locks the whole namespace.
	if got := c[4].say("DBSIZE\r\nSWAPDB 1 2\r\n", 2); got != fmt.Sprintf(":%d\r\n+OK\r\n", coldKeys+2) {
		t.Errorf("got %q", got)
	}
	release()
	for i, want := range []string{
		coldReply(0) + "$5\r\nlater\r\n", coldReply(1) + coldReply(2) + "+PONG\r\n" + coldReply(3), "*3\r\n" + coldReply(4) + coldReply(5) + coldReply(6), "+OK\r\n",
	} {
		if got := c[i].say("", strings.Count(want, "\r\n")); got != want {
			t.Errorf("%q got %.60q", requests[i], got)
		}
	}
}

func TestMembersAreReadInParallel(t *testing.T) {
	r, disk := startCold(t)
	c := r.dialParked(t, 1)[0]
	c.say("HSTRLEN h k0\r\n", 1)
	release := disk.BlockReads(t)
	_, _ = io.WriteString(c, "HMGET h k1 k2 k3\r\n")
	until(t, "three reads in flight", func() bool { return disk.Waiting.Load() == 3 })
	release()
	if got := c.say("", 7); got != "*3\r\n"+coldReply(1)+coldReply(2)+coldReply(3) {
		t.Errorf("got %.60q", got)
	}
}

// Commands that wait for the disk are answered although the client has closed its sending side. A client that has left, and a server that
// stops, leave no session behind.
func TestConnectionEndsDuringPreload(t *testing.T) {
	r, disk := startCold(t)
	c := r.dialParked(t, 3)
	release := disk.BlockReads(t)
	for i := range c {
		_, _ = fmt.Fprintf(c[i], "GET k%d\r\n", i)
	}
	until(t, "three reads in flight", func() bool { return disk.Waiting.Load() == 3 })
	if err := c[0].Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	_ = c[1].Close()
	release()
	if got := c[0].ends(); got != coldReply(0) {
		t.Errorf("got %.60q", got)
	}
	c[2].say("", 2)
	r.parkAgain(t, 1, c[2])

	release = disk.BlockReads(t)
	_, _ = io.WriteString(c[2], "GET k10\r\n")
	until(t, "a read in flight", func() bool { return disk.Waiting.Load() == 1 })
	go func() {
		until(t, "the shutdown", r.server.draining.Load)
		release()
	}()
	r.stop()
	if got := c[2].ends(); got != coldReply(10) {
		t.Errorf("during the shutdown, got %.60q", got)
	}
}

// Each letter is a batch: c has waited for the disk, and w hasn't.
func TestConnectionLeavesLoopAfterFrequentColdBatches(t *testing.T) {
	for batches, want := range map[string]int{
		"cc":                             0,
		"ccc":                            1,
		"ccccc":                          1,
		"cwcwcwc":                        1,
		strings.Repeat("cwwwwwww", 20):   1,
		strings.Repeat("cwwwwwwww", 100): 0,
		strings.Repeat("w", 100) + "ccc": 1,
	} {
		c, left := new(conn), 0
		for _, batch := range batches {
			if c.recordDiskWait(batch == 'c') {
				left++
			}
		}
		if left != want {
			t.Errorf("%s: the connection has left %d times, want %d", batches, left, want)
		}
	}
}
