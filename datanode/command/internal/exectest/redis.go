package exectest

import (
	"net"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
)

// Redis8 starts the redis-server in PATH, and skips the test if it is older than Redis 8.4.
func Redis8(t *testing.T, options ...string) func() compare.Conn {
	t.Helper()
	dial := compare.Redis(t, options...)
	if replies, err := dial().Do([]string{"MSETEX"}); err != nil || strings.Contains(replies[0].Text, "unknown command") {
		t.Skipf("redis-server is older than 8.4: %v, %v", replies, err)
	}
	return dial
}

// RedisWithBloom starts the redis-server in PATH, and skips the test if it has no Bloom filters.
func RedisWithBloom(t *testing.T) compare.Conn {
	t.Helper()
	c := compare.Redis(t)()
	if reply := Answer(t, c, "BF.CARD", "k"); reply.Kind != ':' {
		t.Skipf("redis-server has no Bloom filters: %v", reply)
	}
	return c
}

// RedisWithJSON starts the redis-server in PATH, and skips the test unless it has the JSON commands of Redis 8.10.
func RedisWithJSON(t *testing.T) compare.Conn {
	t.Helper()
	c := compare.Redis(t)()
	replies, err := c.Do([]string{"JSON.SET", "k", "$", "[]"}, []string{"JSON.GET", "k", "$.length()"}, []string{"FLUSHALL"})
	if err != nil || replies[1].Text != "[0]" {
		t.Skipf("redis-server lacks the JSON commands of Redis 8.10: %v, %v", replies, err)
	}
	return c
}

// RedisWithSeriesQueries starts the redis-server in PATH, and skips the test unless it has the queries of Redis 8.10.
func RedisWithSeriesQueries(t *testing.T) compare.Conn {
	t.Helper()
	c := compare.Redis(t)()
	if reply := Answer(t, c, "TS.QUERYLABELS", "LABELS"); reply.Kind == '-' {
		t.Skipf("redis-server lacks the time series of Redis 8.10: %v", reply)
	}
	return c
}

// SeriesWriteReference starts the redis-server in PATH, and skips the test unless it has the time series of Redis 8.10.
func SeriesWriteReference(t *testing.T) compare.Conn {
	c := compare.Redis(t)()
	if reply := Answer(t, c, "TS.QUERYLABELS", "LABELS"); reply.Kind == '-' {
		t.Skipf("redis-server lacks the time series of Redis 8.10: %v", reply)
	}
	return compare.WithoutSeriesSizes{Conn: c}
}

// StartKvrocksWithRESP3 connects to a new real Kvrocks, or skips the test.
func StartKvrocksWithRESP3(t *testing.T) compare.Conn {
	conn, err := net.Dial("tcp", kvrockstest.StartReal(t, kvrockstest.Options{Config: map[string]string{"resp3-enabled": "yes"}}).Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return compare.NewConn(conn)
}
