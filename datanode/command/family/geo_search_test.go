package family_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestPolygonBound(t *testing.T) {
	b := commandtest.New(t)
	corners := strings.Repeat(" 0 0 8 0 8 8 0 8", 2500)
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GEOADD g 1 1 a", ":1", "GEOSEARCH g BYPOLYGON 10000"+corners, "*0",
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
	exectest.Expect(t, b, s, "GEOSEARCH"+polygon, "*0", "GEOADD g 1 1 more", ":1", "GEOSEARCH"+polygon, refused,
		"SET to v", "+OK", "GEOSEARCHSTORE to"+polygon, refused, "GET to", "$1\r\nv")
}

// The mean of these vertices is too near the pole to be a valid position. Valkey then finds nothing.
func TestPolygonAroundPole(t *testing.T) {
	b := commandtest.New(t)
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GEOADD g 0 60 north 0 -5 south", ":2",
		"GEOSEARCH g BYPOLYGON 6 -179 5 0 -10 179 85 90 85 -90 85 -179 85 ASC", exectest.Frame("*", "north", "south"))
}
