package sharding

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestLargeRepliesOnShards sends the same requests to namespaces with one shard and with many. Most replies take more than half of
// client-memory, so they fail if any step counts them twice.
func TestLargeRepliesOnShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Groups: []int{1, 1}, Args: []string{"--client-memory", "20MiB"}})
		first := c.Groups[0]
		var oneShard [][]string
		for _, in := range []adminapi.CreateNamespace{{Name: "one", Group: 1}, {Name: "local", Group: 1, Shards: 16}, {Name: "spread", Shards: 16}} {
			token := first.Meta.CreateNamespaceWith(in)
			for i, tt := range largeRequests() {
				t.Run(in.Name+"/"+tt.name, func(t *testing.T) {
					s := cluster.OpenSession(t, first.Nodes[0], token)
					got := tt.run(s)
					if in.Shards == 0 {
						oneShard = append(oneShard, got)
					}
					if !slices.Equal(got, oneShard[i]) || strings.HasPrefix(got[0], "-") != tt.refused {
						t.Fatalf("got %q, and from one shard %q", got[:min(3, len(got))], oneShard[i][:min(3, len(got))])
					}
					if !tt.refused {
						s.Expect("QUIT", "OK")
					}
					s.ExpectClosed()
				})
				for _, g := range c.Groups { // The next case needs all the memory.
					admin := cluster.OpenSession(t, g.Nodes[0], first.Meta.AdminToken())
					admin.Await("INFO clients", "connected_clients:1\r")
					admin.Close()
				}
			}
		}
	})
}

type largeRequest struct {
	name     string
	pipeline [][]string
	refused  bool
}

// run returns the error or a checksum for each reply.
func (r largeRequest) run(s cluster.Session) (replies []string) {
	var request []byte
	for _, args := range r.pipeline {
		request = fmt.Appendf(request, "*%d\r\n", len(args))
		for _, arg := range args {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	s.SendInline(string(request))
	for _, args := range r.pipeline {
		words, err := s.Reply()
		cluster.Must(s.T, err)
		if args[0] == "KEYS" {
			slices.Sort(words)
		}
		reply := strings.Join(words, " ")
		if !strings.HasPrefix(reply, "-") {
			reply = fmt.Sprintf("%d bytes, %x", len(reply), crc32.ChecksumIEEE([]byte(reply)))
		}
		replies = append(replies, reply)
	}
	return replies
}

func largeRequests() []largeRequest {
	type list = []string
	const huge = "11000000"
	var keys, pairs list
	var series []list
	for i := range 200 {
		key := fmt.Sprint("key", i)
		keys = append(keys, key)
		pairs = append(pairs, key, key+strings.Repeat("v", 30_000))
	}
	for i := range 1100 {
		name := fmt.Sprint("long", i, strings.Repeat("n", 10_000))
		series = append(series, list{"TS.ADD", name, "1", "1", "LABELS", "k", "v"})
	}
	withKeys := func(command string, times int) list { return append(list{command}, slices.Repeat(keys, times)...) }
	one := func(name string, args ...string) largeRequest {
		return largeRequest{name: name, pipeline: []list{args}}
	}
	requests := []largeRequest{
		one("MSET", append(list{"MSET"}, pairs...)...),
		one("MGET", withKeys("MGET", 2)...),
		one("EXISTS", withKeys("EXISTS", 750)...),
		{name: "pipeline", pipeline: slices.Repeat([]list{withKeys("MGET", 1)[:30]}, 14)},
		{name: "series", pipeline: series},
		one("KEYS", "KEYS", "long*"),
		one("TS.QUERYINDEX", "TS.QUERYINDEX", "k=v"),
		one("TS.MGET", "TS.MGET", "FILTER", "k=v"),
		one("TS.MRANGE", "TS.MRANGE", "-", "+", "FILTER", "k=v"),
		{name: "too large in all", pipeline: []list{withKeys("MGET", 5)}, refused: true},
	}
	for _, key := range []string{"b", "k3"} { // Of 16 shards, neighbours have these keys, so one of them is remote.
		requests = append(requests,
			one("SETRANGE "+key, "SETRANGE", key, huge, "x"),
			one("GET "+key, "GET", key),
			one("one large part "+key, "MGET", "key1", "key2", key),
			largeRequest{name: "EXEC " + key, pipeline: []list{{"MULTI"}, {"GET", key}, {"EXEC"}}},
			largeRequest{name: "too large in one shard " + key, pipeline: []list{{"MGET", "key1", key, key, key}}, refused: true},
		)
	}
	return requests
}
