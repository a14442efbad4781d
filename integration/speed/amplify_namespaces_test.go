package speed

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Many namespaces with a limit on keys each send a pipeline of writes at the same moment. The node's container has no more than its
// --memory. The loads follow each other on one node, so the later ones find its caches full.
func TestAmplifyManyNamespaces(t *testing.T) {
	if !*amplify {
		t.Skip("this needs -amplify")
	}
	server, p := startAtollContainer(t, []string{cluster.BuildImage(t) + ":test"})
	clients := dialNewNamespaces(t, p, 3000)
	for round, load := range []struct{ writes, keys, valueBytes int }{{8, 50, 100}, {200, 1, 100}, {1, 1, 30_000}, {8, 50, 100}} {
		var pipeline [][]string
		for i := range load.writes {
			mset := []string{"MSET"}
			for k := range load.keys {
				mset = append(mset, fmt.Sprint("key:", round, ":", i*load.keys+k), strings.Repeat("v", load.valueBytes))
			}
			pipeline = append(pipeline, mset)
		}
		written := writeAtOnce(clients, pipeline)
		peak := server.count("status", "VmHWM:") >> 10
		t.Logf("%+v: %d MiB", load, peak)
		if peak > int64(*speedMemory+slackMiB/2) { // The program's own pages may be charged to another cgroup.
			t.Errorf("%+v: the node took %d MiB, and has --memory %dMiB", load, peak, *speedMemory)
		}
		if want := len(clients) * load.writes; written != want {
			t.Errorf("%+v: only %d of %d writes succeeded", load, written, want)
		}
	}
}

// dialNewNamespaces creates namespaces, and returns a connection to each.
func dialNewNamespaces(t *testing.T, p *cluster.Process, namespaces int) []*cluster.RawClient {
	admin := p.Admin()
	secret := func(i int) string { return fmt.Sprintf("the-secret-of-%08d", i) }
	var all sync.WaitGroup
	for caller := range 50 {
		all.Go(func() {
			for i := caller; i < namespaces; i += 50 {
				in := adminapi.CreateNamespace{Name: fmt.Sprint("tenant-", i), Token: &adminapi.CreateToken{Secret: secret(i)}}
				in.Limits = map[string]adminapi.SetLimit{"keys": {Hard: 10_000}}
				if _, err := admin.CreateNamespace(t.Context(), in); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	p.CreateNamespace("last") // This waits until the data node has all.
	clients := make([]*cluster.RawClient, namespaces)
	for i := range clients {
		clients[i] = dialTenant(t, p, secret(i))
		t.Cleanup(clients[i].Close)
	}
	return clients
}

// writeAtOnce sends the pipeline on all connections, and returns the number of replies that are OK.
func writeAtOnce(clients []*cluster.RawClient, pipeline [][]string) int {
	request := encodeCommands(pipeline...)
	var all sync.WaitGroup
	var written atomic.Int64
	for _, c := range clients {
		all.Go(func() {
			_ = c.Conn.SetDeadline(time.Now().Add(5 * time.Minute))
			_, err := c.Conn.Write(request)
			for i := 0; i < len(pipeline) && err == nil; i++ {
				var reply []string
				if reply, err = c.Reply(); slices.Equal(reply, []string{"OK"}) {
					written.Add(1)
				}
			}
		})
	}
	all.Wait()
	return int(written.Load())
}
