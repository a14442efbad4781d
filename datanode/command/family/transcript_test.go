package family_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// runTranscripts runs the transcripts in dir against Atoll with the default limits, against Atoll with the limits spread,
// under which small values take several rows, and against the reference server that the transcripts describe.
func runTranscripts(t *testing.T, dir string, spread datatype.Limits, reference func(*testing.T) compare.Conn) {
	for name, limits := range map[string]datatype.Limits{"packed": datatype.DefaultLimits, "spread": spread} {
		t.Run(name, func(t *testing.T) {
			compare.ExactTranscripts(t, dir, func(t *testing.T) compare.Conn { return exectest.NewFrozenServer(t, limits) })
		})
	}
	t.Run("interrupted", func(t *testing.T) {
		compare.ExactTranscripts(t, dir, func(t *testing.T) compare.Conn { return exectest.NewFrozenServer(t, spread).InterruptAtRandom(t) })
	})
	t.Run("redis", func(t *testing.T) { compare.Transcripts(t, dir, reference) })
}

func TestTranscripts(t *testing.T) {
	t.Run("memory", func(t *testing.T) {
		compare.ExactTranscripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			return exectest.NewFrozenServer(t, datatype.DefaultLimits)
		})
	})
	t.Run("interrupted", func(t *testing.T) {
		compare.ExactTranscripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			return exectest.NewFrozenServer(t, datatype.LimitsOf(1, 40)).InterruptAtRandom(t)
		})
	})
	t.Run("spread", func(t *testing.T) { // the layout shows only in OBJECT ENCODING
		sizetest.MediumOrLong(t)
		compare.ExactTranscripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			return exectest.NewFrozenServer(t, datatype.LimitsOf(1, 40))
		})
	})
	t.Run("redis", func(t *testing.T) {
		sizetest.LongOnly(t) // This checks the transcripts, not Atoll.
		dial := compare.Redis(t)
		compare.Transcripts(t, "testdata/transcript", func(t *testing.T) compare.Conn {
			c := dial()
			if _, err := c.Do([]string{"FLUSHALL"}); err != nil {
				t.Fatal(err)
			}
			return c
		})
	})
}

// The transcripts hold the replies of Redis with RedisJSON 8.10.
func TestJSONTranscripts(t *testing.T) {
	t.Parallel()
	runTranscripts(t, "testdata/transcriptjson", datatype.LimitsOf(1, 4), exectest.RedisWithJSON)
}

// TestTranscripts74 checks the features of Redis 7.4 against its documentation and tests. Each file names its source.
func TestTranscripts74(t *testing.T) {
	for name, limits := range map[string]datatype.Limits{"packed": datatype.DefaultLimits, "spread": datatype.LimitsOf(1, 40)} {
		t.Run(name, func(t *testing.T) {
			compare.ExactTranscripts(t, "testdata/transcript74", func(t *testing.T) compare.Conn { return exectest.NewClockedServer(t, limits) })
		})
	}
}

func TestTranscripts8(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	runTranscripts(t, "testdata/transcript8", datatype.LimitsOf(1, 40), func(t *testing.T) compare.Conn { return exectest.Redis8(t)() })
}

// TestTranscriptsValkey covers the commands and options that Valkey 9 has and Redis doesn't.
func TestTranscriptsValkey(t *testing.T) {
	t.Parallel()
	runTranscripts(t, "testdata/transcriptvalkey", datatype.LimitsOf(1, 40), func(t *testing.T) compare.Conn {
		c := compare.Redis(t)()
		if replies, err := c.Do([]string{"DELIFEQ"}); err != nil || strings.Contains(replies[0].Text, "unknown command") {
			t.Skipf("redis-server is not Valkey 9: %v, %v", replies, err)
		}
		return c
	})
}

func TestBloomTranscripts(t *testing.T) {
	runTranscripts(t, "testdata/transcriptbloom", exectest.BloomLayouts["spread"], exectest.RedisWithBloom)
}

func TestTranscriptsKvrocks(t *testing.T) {
	runTranscripts(t, "testdata/transcriptkvrocks", datatype.LimitsOf(1, 40), exectest.StartKvrocksWithRESP3)
}

func TestTDigestTranscripts(t *testing.T) {
	runTranscripts(t, "testdata/transcripttdigest", datatype.LimitsOf(1, 10), exectest.RedisWithBloom)
}

func TestSeriesQueryTranscripts(t *testing.T) {
	runTranscripts(t, "testdata/transcripttsquery", datatype.LimitsOf(1, 10), exectest.RedisWithSeriesQueries)
}

func TestSeriesWriteTranscripts(t *testing.T) {
	const dir = "testdata/transcriptserieswrite"
	t.Run("redis", func(t *testing.T) { compare.Transcripts(t, dir, exectest.SeriesWriteReference) })
	t.Run("memory", func(t *testing.T) {
		compare.ExactTranscripts(t, dir, func(t *testing.T) compare.Conn {
			return compare.WithoutSeriesSizes{Conn: exectest.NewFrozenServer(t, datatype.DefaultLimits)}
		})
	})
}
