package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestRetriesDoNotProlongThrottling(t *testing.T) {
	for name, retry := range map[string][]string{
		"command":      {"GET k", "-LIMIT "},
		"handshake":    {"HELLO 3 AUTH a " + commandtest.AWriteSecret, "%7", "CLIENT SETINFO lib-name x", "+OK", "GET k", "-LIMIT "},
		"health check": {"PING", "+PONG"},
		"transaction":  {"MULTI", "+OK", "GET k", "-LIMIT ", "EXEC", "-EXECABORT "},
		"discard":      {"MULTI", "+OK", "GET k", "-LIMIT ", "DISCARD", "+OK"},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.New(t)
			now := clock(b)
			s := b.Session(t, commandtest.AWriteSecret)
			exectest.SetLimits(t, b, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(100)})
			exectest.Expect(t, b, s, "SET k "+strings.Repeat("v", 150), "+OK", "MULTI", "+OK", "GET k", "+QUEUED", "EXEC", "*1", "GET k", "-LIMIT ")
			for range 20 {
				exectest.Expect(t, b, s, retry...)
			}
			*now = now.Add(time.Second)
			exectest.Expect(t, b, s, "GET k", "$150")
		})
	}
}
