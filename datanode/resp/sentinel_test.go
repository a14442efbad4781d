package resp

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// node-redis and Redisson never authenticate the connection on which they ask for the primary, and keep it open. It must be
// exempt from the authentication timeout.
func TestSentinelConnectionsOutliveAuthTimeout(t *testing.T) {
	b := commandtest.New(t)
	for lines, stays := range map[string]bool{
		"SENTINEL get-master-addr-by-name x, PING": true,
		"SENTINEL masters":                         true,
		"HELLO 3, PSUBSCRIBE *":                    true,
		"HELLO 3, PING, CLIENT SETNAME app":        false,
		"SENTINEL masters, AUTH wrong":             false,
		"HELLO 3, PSUBSCRIBE *, AUTH wrong":        false,
	} {
		c, _ := opened(t, b, Limits{AuthTimeout: time.Minute})
		for line := range strings.SplitSeq(lines, ", ") {
			b.Do(t, c.session, strings.Fields(line)...)
		}
		if why := c.timeoutReason(b.Node.Views.Current(), time.Now()); (why == "") != stays {
			t.Errorf("an hour after %s: the reason to close it is %q", lines, why)
		}
	}
}
