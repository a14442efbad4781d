package command_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// failFirstRoute gives the bench another group, whose first routed session ends instead of answering. Later ones reply +again.
func failFirstRoute(t *testing.T, b *commandtest.Bench) {
	b.InstallShards(t, nil, 1, 2)
	var failed atomic.Bool
	serve := func(stream *multiplex.Stream) {
		defer stream.Close()
		for in := bufio.NewReader(stream); ; {
			call, err := compare.Read(in)
			if err != nil {
				return
			}
			if call.List[0].Text == "route-settings" {
				continue
			}
			if !failed.Swap(true) {
				return
			}
			_, _ = io.WriteString(stream, "+again\r\n")
		}
	}
	conn := connectToFakeNode(t, serve)
	b.Executor.SetOpenRoute(func(context.Context, *tenant.View, string, *atollpb.HandoffSession) (*multiplex.Stream, error) {
		return conn.Open()
	})
}

// failFirstForward is like failFirstRoute, but makes the bench a replica.
func failFirstForward(_ *testing.T, b *commandtest.Bench) {
	b.Node.SetReplica(true)
	var failed atomic.Bool
	b.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
		if !failed.Swap(true) {
			return errors.New("connection reset")
		}
		reply(command.ForwardReply{RESP: []byte("+again\r\n")})
		return nil
	}
}

func TestOnlyReadsAreRepeated(t *testing.T) {
	for way, failFirst := range map[string]func(*testing.T, *commandtest.Bench){"routed": failFirstRoute, "forwarded": failFirstForward} {
		for line, want := range map[string]string{
			"SORT a":                               "+again",
			"SORT a STORE {a}b":                    "-MAYBE",
			"GEORADIUS a 0 0 1 m":                  "+again",
			"GEORADIUS a 0 0 1 m STOREDIST {a}b":   "-MAYBE",
			"GEORADIUSBYMEMBER a x 1 m":            "+again",
			"GEORADIUSBYMEMBER a x 1 m STORE {a}b": "-MAYBE",
			"BITFIELD a GET u8 0":                  "+again",
			"BITFIELD a GET u8 0 SET u8 0 1":       "-MAYBE",
			"BITFIELD a INCRBY u8 0 1":             "-MAYBE",
			"GETEX a":                              "+again",
			"GETEX a PERSIST":                      "-MAYBE",
			"INCR a":                               "-MAYBE",
			"EVAL return(1) 1 a":                   "-MAYBE",
		} {
			t.Run(way+"/"+line, func(t *testing.T) {
				b := commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: true, HoldTimeout: time.Minute})
				failFirst(t, b)
				exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), line, want)
			})
		}
	}
}
