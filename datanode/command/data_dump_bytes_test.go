package command_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestDumpBytes: the DUMP of a string matches Redis byte for byte, including its compression.
func TestDumpBytes(t *testing.T) {
	redis, atoll := compare.Redis(t)(), newMemoryServer(t, datatype.DefaultLimits)
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range sizetest.Pick(t, 200, 2000) {
		words := make([]string, 1+rng.IntN(12))
		for i := range words {
			words[i] = "abcdabdcabcacbddabcd"[rng.IntN(8):][:1+rng.IntN(12)]
		}
		var text strings.Builder
		for range 1 + rng.IntN(1<<rng.IntN(11)) {
			text.WriteString(words[rng.IntN(len(words))] + strings.Repeat(" ", rng.IntN(3)*rng.IntN(20)))
		}
		var dumps [2]string
		for i, c := range []compare.Conn{atoll, redis} {
			replies, err := c.Do([]string{"SET", "k", text.String()}, []string{"DUMP", "k"})
			if err != nil {
				t.Fatal(err)
			}
			dumps[i] = replies[1].Text
		}
		if dumps[0] != dumps[1] {
			t.Fatalf("%q is dumped as\n%q, and by Redis as\n%q", text.String(), dumps[0], dumps[1])
		}
	}
}
