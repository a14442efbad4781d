package speed

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// testSpeedRouting compares the processor time of a plain client's commands, summed over both nodes, in a namespace with four shards in
// two groups and in an unsharded namespace of the other group.
//
//	go test ./integration/speed -run 'TestSpeed$/^routing$' -speed -speed.run 1s -v
func testSpeedRouting(t *testing.T) {
	groups := cluster.StartGroups(t, 1, 1)
	sharded := groups[0].Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "sharded", Shards: 4})
	n, err := groups[0].Meta.Admin().Namespace(t.Context(), "sharded")
	cluster.Must(t, err)
	far := n.Shards[slices.IndexFunc(n.Shards, func(s adminapi.Shard) bool { return s.Group != n.Shards[0].Group })]
	home, other := groups[n.Shards[0].Group-1], groups[far.Group-1]
	whole := other.CreateNamespace("whole")
	w := table(t, "routed, handed off\tcpu_us\tratio (least-most)\ttarget")
	for _, to := range []struct {
		name, target string
		slots        hashslot.Range
	}{{"one shard", "at most 1.3", hashslot.Range{First: far.FirstSlot, Last: far.LastSlot}}, {"all shards", "none", hashslot.All()}} {
		for _, l := range []routedLoad{{command: "SET", depth: 16}, {command: "GET", depth: 16}, {command: "SET", depth: 1}, {command: "GET", depth: 1}} {
			l.entry, l.other = home.Nodes[0], other.Nodes[0]
			for i := 0; len(l.keys) < 1000; i++ {
				if key := fmt.Sprintf("key:%08d", i); to.slots.Contains(hashslot.Of([]byte(key))) {
					l.keys = append(l.keys, key)
				}
			}
			var routed, handedOff, ratios []float64
			for range *speedRounds {
				a, b := l.microsPerCommand(t, sharded), l.microsPerCommand(t, whole)
				routed, handedOff, ratios = append(routed, a), append(handedOff, b), append(ratios, a/b)
			}
			fmt.Fprintf(w, "%s -P %d to %s\t%.2f, %.2f\t%.2f (%.2f-%.2f)\t%s\n", l.command, l.depth, to.name, median(routed), median(handedOff),
				median(ratios), slices.Min(ratios), slices.Max(ratios), to.target)
		}
	}
}

// routedLoad is 50 connections to the node entry, which send pipelines of one command with random keys and values of 100 bytes.
type routedLoad struct {
	entry, other *cluster.Process
	command      string
	depth        int
	keys         []string
}

func (l routedLoad) microsPerCommand(t *testing.T, token string) float64 {
	value := strings.Repeat("v", 100)
	rest, reply := []string{value}, "+OK\r\n"
	if l.command == "GET" {
		rest, reply = nil, "$100\r\n"+value+"\r\n"
	}
	var requests [][]byte
	for _, key := range l.keys {
		requests = append(requests, respclient.AppendCommand(nil, append([]string{l.command, key}, rest...)...))
	}
	used := func() time.Duration {
		return processorTime(t, l.entry.PID()) + processorTime(t, l.other.PID())
	}
	var commands atomic.Int64
	var clients sync.WaitGroup
	before, until, want := used(), time.Now().Add(*speedRun), strings.Repeat(reply, l.depth)
	for range 50 {
		c, err := cluster.DialRaw(l.entry.RESPAddr)
		cluster.Must(t, err)
		clients.Go(func() {
			defer c.Close()
			_, _ = c.Do("AUTH", token)
			for out, in := []byte(nil), make([]byte, len(want)); time.Now().Before(until); out = out[:0] {
				for range l.depth {
					out = append(out, requests[rand.IntN(len(requests))]...)
				}
				_, _ = c.Conn.Write(out)
				if _, err := io.ReadFull(c.Conn, in); err != nil || string(in) != want {
					t.Errorf("the replies are %.100q: %v", in, err)
					return
				}
				commands.Add(int64(l.depth))
			}
		})
	}
	clients.Wait()
	return float64((used() - before).Microseconds()) / float64(commands.Load())
}
