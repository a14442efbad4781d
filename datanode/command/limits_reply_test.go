package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestOversizedReplyStopsReading asks for replies of 10 MB or more on a connection with an output limit of 100 KB. The connection must be
// closed before much is read or allocated.
func TestOversizedReplyStopsReading(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	big := strings.Repeat("v", 10_000)
	lines := [][]string{{"SET", "k", big}, {"HSET", "few", "f", big}}
	for i := range 1000 {
		lines = append(lines, []string{"SET", fmt.Sprint("key", i, big), ""})
	}
	hash, zset, list := []string{"HSET", "h"}, []string{"ZADD", "z"}, slices.Repeat([]string{big}, 100)
	for i := range 1000 {
		hash, zset = append(hash, fmt.Sprint(i, big), big), append(zset, "1", fmt.Sprint(i, big))
	}
	b.Pipeline(t, b.Session(t, commandtest.AWriteSecret), append(lines, hash, zset, append([]string{"RPUSH", "l"}, list...), append([]string{"RPUSH", "pops"}, list...))...)
	if _, err := b.Node.Data.Flush(t.Context()); err != nil { // or a background flush would allocate during the measurement
		t.Fatal(err)
	}
	for _, line := range [][]string{
		append([]string{"MGET"}, slices.Repeat([]string{"k"}, 2000)...), append([]string{"HMGET", "few"}, slices.Repeat([]string{"f"}, 2000)...),
		{"HGETALL", "h"}, {"HKEYS", "h"}, {"HVALS", "h"}, {"KEYS", "*"}, {"SCAN", "0", "COUNT", "9223372036854775807"},
		{"HSCAN", "h", "0", "COUNT", "1000000"}, {"ZSCAN", "z", "0", "COUNT", "1000000"}, {"ZRANGE", "z", "0", "-1"},
		{"ZRANGE", "z", "0", "5", "BYSCORE", "WITHSCORES"}, {"ZREVRANGE", "z", "1", "-1", "WITHSCORES"}, {"HRANDFIELD", "h", "1000", "WITHVALUES"},
		{"HRANDFIELD", "h", "-1000"}, {"ZRANDMEMBER", "z", "1000"}, {"LRANGE", "l", "0", "-1"}, {"LPOP", "pops", "100"}, {"HRANDFIELD", "few", "-4000000000000000000", "WITHVALUES"},
	} {
		s := b.Registry.Open(command.Peer{Remote: "192.0.2.1:1", Local: "192.0.2.2:6379"}, 100_000, time.Now(), nil)
		b.Do(t, s, "AUTH", commandtest.AWriteSecret)
		if got := bytesAllocatedBy(func() { b.Do(t, s, line...) }); got > 8<<20 {
			t.Errorf("%s, %d words: allocated %d bytes", line[0], len(line), got)
		}
		if closing, _ := s.Closing(); !closing {
			t.Errorf("the session goes on after %s", line[0])
		}
		b.Registry.Remove(s)
	}
}
