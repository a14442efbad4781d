package command_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A client sends a whole transaction without waiting for the reply to MULTI. If MULTI were refused for a reason that ends a moment later, the commands
// after it would be executed one by one, and EXEC would then report an error.

func TestTransactionBegunWhileLoading(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Node.SetLoading(true)
	expect(t, b, s, "MULTI", "+OK", "DECR from", "-LOADING ")
	b.Node.SetLoading(false)
	expect(t, b, s, "INCR to", queued, "EXEC", "-EXECABORT ", "EXISTS from to", ":0")

	b.Node.SetLoading(true)
	expect(t, b, s, "MULTI", "+OK", "DECR from", "-LOADING ", "DISCARD", "+OK", "MULTI now", "-LOADING ")
	b.Node.SetLoading(false)
	expect(t, b, s, "PING", "+PONG")
}

func TestTransactionBegunAtTheRateLimit(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	bound(t, b, &atollpb.Limits{CommandsPerSecond: hard(1)})
	for b.Do(t, s, "EXISTS", "k") == ":0\r\n" {
	}
	b.Do(t, s, "MULTI")
	bound(t, b, nil)
	expect(t, b, s, "INCR to", queued, "EXEC", "*1\r\n:1")
}
