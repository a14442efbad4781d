package speed

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/programtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Many namespaces with a limit on keys each send a pipeline of writes at the same moment.
func TestAmplifyManyNamespaces(t *testing.T) {
	if !*amplify || runtime.GOOS != "linux" || programtest.Race() {
		t.Skip("this needs -amplify, on Linux and without the race detector")
	}
	const namespaces, writes, keys, memory = 3000, 8, 50, 512
	p := cluster.StartServer(t, "--memory", fmt.Sprint(memory, "MiB"))
	admin := p.Admin()
	clients := make([]*cluster.RawClient, namespaces)
	secret := func(i int) string { return fmt.Sprintf("the-secret-of-%08d", i) }
	var all sync.WaitGroup
	for caller := range 50 {
		all.Go(func() {
			for i := caller; i < namespaces; i += 50 {
				in := adminapi.CreateNamespace{Name: fmt.Sprint("tenant-", i), Token: &adminapi.CreateToken{Secret: secret(i)}}
				in.Limits = map[string]adminapi.SetLimit{"keys": {Hard: 1000}}
				if _, err := admin.CreateNamespace(t.Context(), in); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	p.CreateNamespace("last") // This waits until the data node has all.
	var pipeline [][]string
	for i := range writes {
		mset := []string{"MSET"}
		for k := range keys {
			mset = append(mset, fmt.Sprint("key:", i*keys+k), strings.Repeat("v", 100))
		}
		pipeline = append(pipeline, mset)
	}
	request := encodeCommands(pipeline...)
	for i := range clients {
		c, err := cluster.DialRaw(p.RESPAddr)
		cluster.Must(t, err)
		t.Cleanup(c.Close)
		_, err = c.Do("AUTH", secret(i))
		cluster.Must(t, err)
		clients[i] = c
	}
	var written atomic.Int64
	for _, c := range clients {
		all.Go(func() {
			_ = c.Conn.SetDeadline(time.Now().Add(5 * time.Minute))
			_, err := c.Conn.Write(request)
			for i := 0; i < writes && err == nil; i++ {
				var reply []string
				if reply, err = c.Reply(); slices.Equal(reply, []string{"OK"}) {
					written.Add(1)
				}
			}
		})
	}
	all.Wait()
	peak := memoryMiB(t, p, "VmHWM:")
	t.Logf("%.0f MiB; %d of %d writes succeeded", peak, written.Load(), namespaces*writes)
	if peak > memory+slackMiB {
		t.Errorf("the node took %.0f MiB, and has --memory %dMiB", peak, memory)
	}
	// The requests are larger than client-memory, so the node may close some connections.
	if written.Load() < namespaces*writes/2 {
		t.Errorf("only %d of %d writes succeeded", written.Load(), namespaces*writes)
	}
}
