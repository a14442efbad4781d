package family_test

import (
	"regexp"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// UNFLUSH restores all data after an accidental flush, and can itself be undone.
func TestUnflush(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "UNFLUSH", "-ERR there is no flush to undo", "SET k v", "+OK", "SELECT 2", "+OK", "RPUSH l a b", ":2", "FLUSHALL", "+OK", "SET new 1", "+OK",
		"UNFLUSH 999", "-ERR no flush", "UNFLUSH x", "-ERR value is not an integer")
	if got := b.Do(t, s, "UNFLUSH", "LIST"); !regexp.MustCompile(`^\*1\r\n\*5\r\n(:\d+\r\n){3}\*3\r\n:0\r\n:1\r\n:\d+\r\n\*3\r\n:2\r\n:1\r\n`).MatchString(got) {
		t.Errorf("%q is kept", got)
	}
	exectest.Expect(t, b, s, "UNFLUSH", "*5", "LRANGE l 0 -1", "*2", "EXISTS new", ":0", "SELECT 0", "+OK", "GET k", "$1\r\nv",
		"UNFLUSH", "*4", "SELECT 2", "+OK", "GET new", "$1\r\n1",
		"WATCH new", "+OK", "UNFLUSH", "*4", "MULTI", "+OK", "PING", "+QUEUED", "EXEC", "*-1")
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), "UNFLUSH", "-NOPERM")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "UNFLUSH LIST", "*0")
}
