package resp

import (
	"io"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// A client that sends a whole oversized command before it reads gets the error reply, not a broken pipe.
func TestErrorOfOversizedCommandIsRead(t *testing.T) {
	parts := sizetest.Pick(t, 192, 512) // Parts of 64 KiB, together more than the socket buffers hold.
	part := "$65536\r\n" + strings.Repeat("v", 64<<10) + "\r\n"
	for name, test := range map[string]struct {
		limits     Limits
		head, want string
	}{
		"bulk-max":      {Limits{}, "*2\r\n$4\r\nECHO\r\n$545259520\r\n", "-ERR Protocol error: invalid bulk length\r\n"},
		"arguments":     {Limits{}, "*1050000\r\n", "-ERR Protocol error: invalid multibulk length\r\n"},
		"query":         {Limits{Reader: ReaderLimits{QueryBytes: 1 << 20}}, "*1000\r\n", "-ERR Protocol error: too big query\r\n"},
		"client-memory": {Limits{MemoryBytes: 4 << 20}, "*1000\r\n", "-" + errMemory + "\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			c := start(t, false, test.limits).as(t, commandtest.AWriteSecret)
			_, err := io.WriteString(c, test.head)
			for i := 0; i < parts && err == nil; i++ {
				_, err = io.WriteString(c, part)
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := c.ends(); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
			_ = c.Close()
		})
	}
}
