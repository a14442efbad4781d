package command_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// A primary that briefly answers LOADING keeps its blocked clients, unless it has lost its role.
func TestWaitersOfAPausedPrimary(t *testing.T) {
	const (
		holdTimeout = 10 * time.Second
		unblocked   = "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n"
	)
	for name, tt := range map[string]struct {
		pause   time.Duration
		epoch   uint64
		primary string
		want    string
	}{
		"a short pause":   {time.Second, 1, commandtest.NodeID, keyed("k", "v")},
		"a long pause":    {holdTimeout, 1, commandtest.NodeID, unblocked},
		"a demoted store": {time.Second, 0, commandtest.NodeID, unblocked},
		"another primary": {time.Second, 1, "other", unblocked},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				b := commandtest.New(t)
				b.Executor = command.NewExecutor(command.Config{
					Node: b.Node, Sessions: b.Registry, Specs: command.All(), Env: b.Env, Log: slog.New(slog.DiscardHandler),
					Limits: command.Limits{HoldTimeout: holdTimeout}, View: b.Node.Views.Current, LeadingEpoch: func() uint64 { return tt.epoch },
				})
				time.Sleep(2 * holdTimeout) // The node's age must not count as a pause.
				b.Executor.UnblockIfNotPrimary()
				w := &exectest.Waiters{T: t, Bench: b}
				w.Wait(commandtest.AWriteSecret, "BLPOP k 0")

				b.Node.SetLoading(true)
				view := commandtest.FullView(101)
				view.Groups[0].Primary = tt.primary
				b.InstallView(t, view)
				time.Sleep(tt.pause)
				b.Executor.UnblockIfNotPrimary()
				bubbletest.Wait()

				b.InstallView(t, commandtest.FullView(102))
				b.Node.SetLoading(false)
				exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH k v", ":1")
				w.Answered(0, tt.want)
			})
		})
	}
}
