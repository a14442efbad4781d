package command_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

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

func TestPolygonBound(t *testing.T) {
	b := commandtest.New(t)
	corners := strings.Repeat(" 0 0 8 0 8 8 0 8", 2500)
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "GEOADD g 1 1 a", ":1", "GEOSEARCH g BYPOLYGON 10000"+corners, "*0",
		"GEOSEARCH g BYPOLYGON 10001 0 0"+corners, "-ERR GEOSEARCH BYPOLYGON may have at most 10000 vertices")
}

// A search that tests too many edges is refused and stores nothing. Members outside the bounding box don't count.
func TestPolygonWorkIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	add := strings.Fields("GEOADD g 8.1 1 outside")
	for i := range 10_000 {
		add = append(add, "1", "1", strconv.Itoa(i))
	}
	b.Do(t, s, add...)
	polygon := " g BYPOLYGON 10000" + strings.Repeat(" 0 0 8 0 8 8 0 8", 2500)
	const refused = "-ERR GEOSEARCH BYPOLYGON may make at most 100000000 edge tests"
	expect(t, b, s, "GEOSEARCH"+polygon, "*0", "GEOADD g 1 1 more", ":1", "GEOSEARCH"+polygon, refused,
		"SET to v", "+OK", "GEOSEARCHSTORE to"+polygon, refused, "GET to", "$1\r\nv")
}

// The mean of these vertices is too near the pole to be a valid position. Valkey then finds nothing.
func TestPolygonAroundPole(t *testing.T) {
	b := commandtest.New(t)
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "GEOADD g 0 60 north 0 -5 south", ":2",
		"GEOSEARCH g BYPOLYGON 6 -179 5 0 -10 179 85 90 85 -90 85 -179 85 ASC", frame("*", "north", "south"))
}

func TestScriptShowStaysInItsNamespace(t *testing.T) {
	b := commandtest.New(t)
	const show = "SCRIPT SHOW 63143b6f8007b98c53ca2149822777b3566f9241"
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "SCRIPT LOAD return", "$40", show, "$6\r\nreturn")
	expect(t, b, b.Session(t, commandtest.BWriteSecret), show, "-NOSCRIPT")
}

// The replies are those of Kvrocks, except that a wrong type and an invalid number have Redis' errors.
func TestHSetExpire(t *testing.T) {
	b := commandtest.NewFrozen(t)
	notify(t, b, "EA")
	l, s := listener(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, "HSETEXPIRE h 100 a 1 b 2", "+OK", "TTL h", ":100", "HTTL h FIELDS 1 a", "*1\r\n:-1",
		"HSETEXPIRE h 50 a 3", "+OK", "TTL h", ":50", "HMGET h a b", frame("*", "3", "2"),
		"HSETEXPIRE h x a 4", "-ERR value is not an integer", "HSETEXPIRE h -1 a 4", "-ERR value is not an integer",
		"HSETEXPIRE h 9223372036854775807 a 4", "-ERR invalid expire time in 'hsetexpire' command",
		"HSETEXPIRE h 1 a 4 b", "-ERR Invalid number of arguments: field-value pairs must be complete", "HGET h a", "$1\r\n3",
		"HSETEXPIRE h 0 a 1", "+OK", "EXISTS h", ":0", "SET s v", "+OK", "HSETEXPIRE s 1 a 1", wrongType, "TTL s", ":-1")
	if got, want := strings.Join(eventsOf(l), ", "), "hset h, expire h, hset h, expire h, hset h, del h, set s"; got != want {
		t.Errorf("the events are %q, want %q", got, want)
	}
}
