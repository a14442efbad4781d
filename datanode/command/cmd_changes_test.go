package command_test

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestChangesWaitsForWritesInFlight(t *testing.T) {
	running, release := make(chan struct{}), make(chan struct{})
	markRunning := sync.OnceFunc(func() { close(running) })
	hang := family.Spec{Name: "hang", Arity: 1, Scope: family.ScopeTenant, Run: func(c *family.Ctx) {
		markRunning()
		<-release
		c.Out.OK()
	}}
	b := commandtest.NewWith(t, append(command.All(), hang), command.Limits{ScriptTime: time.Hour})
	r, writer := exectest.NewFeedReader(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	var script sync.WaitGroup
	defer script.Wait()
	script.Go(func() {
		exectest.Expect(t, b, writer, "EVAL redis.call('HANG');return(redis.call('SET',KEYS[1],'v')) 1 late", "+OK")
	})
	<-running
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	reply := make(chan string, 1)
	go func() { reply <- r.Send() }()
	for len(reply) == 0 && !b.Executor.HasWait("log") {
		runtime.Gosched()
	}
	close(release)
	if names, _ := r.Take(<-reply); !slices.Equal(names, []string{"0:late"}) {
		t.Errorf("the feed names %q", names)
	}
}
