package outage

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
)

// grpcClientGoroutines is the number of goroutines that each gRPC client has, even while it is idle.
const grpcClientGoroutines = 3

// grpcConnectionFunctions name the further goroutines of a client that is connected. Its socket counts as an open file.
var grpcConnectionFunctions = []string{"(*http2Client).reader", "(*http2Client).keepalive", "transport.NewHTTP2Client"}

// goroutineCounts separates the goroutines whose number must be level from those that come on demand. Chance changes the number of the
// latter by more than a slow leak would, so checkAtRest judges them instead.
type goroutineCounts struct {
	steady int
	// The clients choose their nodes at random. A connection that a node hands off has two goroutines and one socket.
	clients, clientSockets int
	// A data node keeps a gRPC client for each peer that it has ever called, and one for its watch of the metadata.
	peers int
}

// countGoroutines doesn't count a data node's gRPC connections, or the store's loaders, of which up to 64 start on demand and then stay.
func (n *soakNode) countGoroutines(ctx context.Context) (counts goroutineCounts, _ error) {
	ctx, cancel := context.WithTimeout(ctx, replyWait)
	defer cancel()
	text, err := cluster.HTTPGet(ctx, "http://"+n.pprof+"/debug/pprof/goroutine?debug=1")
	_, stacks, _ := strings.Cut(text, "\n")
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		var count int
		if _, err := fmt.Sscan(stack, &count); err != nil {
			continue
		}
		has := func(function string) bool { return strings.Contains(stack, function) }
		switch {
		case has("(*loaderPool).runLoader"):
		case has("resp.(*conn)."):
			counts.clients += count
			if has("resp.(*conn).copyInput") {
				counts.clientSockets += count
			}
		case n.Kind == "data" && slices.ContainsFunc(grpcConnectionFunctions, has):
		case n.Kind == "data" && has("(*CallbackSerializer).run"):
			counts.peers += count
		default:
			counts.steady += count
		}
	}
	return counts, err
}

// checkAtRest requires that no connection outlives its client, and that no data node has more gRPC clients than the cluster has nodes.
func (s *soak) checkAtRest() {
	peersMax := grpcClientGoroutines * len(s.nodes)
	for _, n := range s.nodes {
		err := workload.Within(soakWait, func() error {
			counts, err := n.countGoroutines(s.t.Context())
			if err == nil && (counts.clients > 0 || counts.peers > peersMax) {
				return fmt.Errorf("%d goroutines serve clients, and %d call peers; want none, and at most %d", counts.clients, counts.peers, peersMax)
			}
			return err
		})
		if err != nil {
			s.t.Errorf("%s, after the clients have left: %v", n.id, err)
		}
	}
}
