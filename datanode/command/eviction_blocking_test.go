package command_test

import (
	"runtime"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A client that blocked in a cache is served after the namespace has lost its eviction policy.
func TestBlockedClientOutlastsThePolicy(t *testing.T) {
	b, worker := exectest.NewCache(t, "allkeys-lru", 100, 0)
	got := make(chan string)
	go func() { got <- b.Do(t, worker, "BLMOVE", "jobs", "active", "LEFT", "LEFT", "0") }()
	for !worker.Waiting() {
		runtime.Gosched()
	}
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH jobs job", ":1")
	if t.Failed() {
		worker.Close()
	}
	if reply := <-got; reply != "$3\r\njob\r\n" {
		t.Errorf("BLMOVE answered %q", reply)
	}
}
