package scan_test

import (
	"bytes"
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/importertest"
)

// without is a connection on which the server appears not to support the given commands.
type without struct {
	net.Conn
	commands []string
}

func (c without) Write(p []byte) (int, error) {
	for _, name := range c.commands {
		p = bytes.ReplaceAll(p, []byte("\r\n"+name+"\r\n"), []byte("\r\n_"+name[1:]+"\r\n"))
	}
	return c.Conn.Write(p)
}

// Hash field expiry times must be imported without DUMP, although HGETALL doesn't return them. Atoll stands in for a Redis 7.4
// that rejects DUMP.
func TestFieldExpiriesWithoutDump(t *testing.T) {
	from, to := newRestorer(t), newRestorer(t)
	at := strconv.FormatInt(time.Now().Add(time.Hour).UnixMilli(), 10)
	hset := []string{"HSET", "timed"}
	for i := range 2500 {
		hset = append(hset, fmt.Sprint("f", i), "007")
	}
	for _, words := range [][]string{hset, {"HPEXPIREAT", "timed", at, "FIELDS", "2", "f7", "f999"}, {"HSET", "plain", "f", "v"}} {
		from.b.Do(t, from.s, words...)
	}
	c, err := importertest.Dial(t, from.b, commandtest.AWriteSecret, func([]string) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	to.read(importer.NewConn(without{c, []string{"DUMP"}}), "timed", "plain")
	to.expect([][2]string{
		{"HPEXPIRETIME timed FIELDS 3 f7 f8 f999", ":" + at + " :-1 :" + at}, {"HLEN timed", ":2500"}, {"HGET timed f7", "007"}, {"HGETALL plain", "f v"},
	})
}

// Hashes are imported from Redis before 7.4, which has no HPEXPIRETIME.
func TestHashesWithoutFieldExpiries(t *testing.T) {
	raw, to := compare.RedisDial(t)(), newRestorer(t)
	c := importer.NewConn(without{raw, []string{"DUMP", "HPEXPIRETIME"}})
	for _, key := range []string{"a", "b"} {
		if _, err := c.Do(t.Context(), "HSET", key, "f", key); err != nil {
			t.Fatal(err)
		}
	}
	to.read(c, "a", "b")
	to.expect([][2]string{{"HGETALL a", "f a"}, {"HGETALL b", "f b"}})
}
