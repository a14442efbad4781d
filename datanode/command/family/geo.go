package family

import (
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
)

func geoSpecs() []Spec {
	return []Spec{
		{Name: "geoadd", Arity: -5, Flags: flagsGrow, Keys: At("1 RW update"), Names: At("2..-1"), Since: "3.2.0", Summary: "Adds members at the given longitudes and latitudes, or moves existing members.", Run: onData(geoaddCommand)},
		{Name: "geodist", Arity: -4, Flags: flagsRead, Keys: At("1 RO access"), Since: "3.2.0", Summary: "Measures how far two members are apart.", Run: onData(geodistCommand)},
		{Name: "geohash", Arity: -2, Flags: flagsRead, Keys: At("1 RO access"), Since: "3.2.0", Summary: "Encodes members' positions as geohash strings.", Run: onData(geohashCommand)},
		{Name: "geopos", Arity: -2, Flags: flagsRead, Keys: At("1 RO access"), Since: "3.2.0", Summary: "Returns members' longitudes and latitudes.", Run: onData(geoposCommand)},
		{Name: "georadius", Arity: -6, Flags: flagsGrow, Keys: At("1 RO access; STORE>6 OW update; STOREDIST>6 OW update").WithFinder(geoKeys), Since: "3.2.0", Summary: "Old form of GEOSEARCH and GEOSEARCHSTORE around a point.", Run: onData(georadiusCommand), Unsent: georadiusUnsent, CountsKeys: true, OnlyReads: without("store", "storedist")},
		{Name: "georadius_ro", Arity: -6, Flags: flagsRead, Keys: At("1 RO access"), Since: "3.2.10", Summary: "Old form of GEOSEARCH around a point.", Run: onData(georadiusCommand)},
		{Name: "georadiusbymember", Arity: -5, Flags: flagsGrow, Keys: At("1 RO access; STORE>5 OW update; STOREDIST>5 OW update").WithFinder(geoKeys), Since: "3.2.0", Summary: "Old form of GEOSEARCH and GEOSEARCHSTORE around a member.", Run: onData(georadiusbymemberCommand), Unsent: georadiusUnsent, CountsKeys: true, OnlyReads: without("store", "storedist")},
		{Name: "georadiusbymember_ro", Arity: -5, Flags: flagsRead, Keys: At("1 RO access"), Since: "3.2.10", Summary: "Old form of GEOSEARCH around a member.", Run: onData(georadiusbymemberCommand)},
		{Name: "geosearch", Arity: -7, Flags: flagsRead, Keys: At("1 RO access"), Since: "6.2.0", Summary: "Finds members in a circle or box around a point or another member.", Run: onData(geosearchCommand)},
		{Name: "geosearchstore", Arity: -8, Flags: flagsGrow, Keys: At("1 OW update; 2 RO access"), Since: "6.2.0", Summary: "Stores what GEOSEARCH would return as a sorted set.", Run: onData(geosearchstoreCommand), Unsent: storeFirst, CountsKeys: true},
	}
}

// parseGeoPosition parses the longitude in Args[at] and the latitude after it, or replies with an error.
func (c *Ctx) parseGeoPosition(at int) (p datatype.GeoPoint, ok bool) {
	for i, f := range [...]*float64{&p.Lon, &p.Lat} {
		if *f, ok = datatype.ParseFloat(c.Args[at+i]); !ok {
			c.fail(errNotFloat)
			return p, false
		}
	}
	if !p.Valid() {
		c.Out.Error("ERR invalid longitude,latitude pair " + fixed(p.Lon, 6) + "," + fixed(p.Lat, 6))
	}
	return p, p.Valid()
}

// fixed formats a number with the given number of decimal places, as C's printf does.
func fixed(f float64, digits int) string {
	switch {
	case math.IsNaN(f):
		return "-nan"
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	}
	return strconv.FormatFloat(f, 'f', digits, 64)
}

// replyDistance replies with a distance, converted from meters to a unit that is unit meters long.
func (c *Ctx) replyDistance(meters, unit float64) { c.Out.BulkString(fixed(meters/unit, 4)) }

// parseUnit parses a unit of length and returns its size in meters, or replies with an error.
func (c *Ctx) parseUnit(at int) (meters float64, ok bool) {
	switch arg := c.Args[at]; {
	case is(arg, "m"):
		return 1, true
	case is(arg, "km"):
		return 1000, true
	case is(arg, "ft"):
		return 0.3048, true
	case is(arg, "mi"):
		return 1609.34, true
	}
	c.fail("ERR unsupported unit provided. please use M, KM, FT, MI")
	return 0, false
}

func geoaddCommand(c *Ctx, w *dataCall) {
	var o zaddOptions
	first := 2
words:
	for ; first < len(c.Args); first++ {
		switch arg := c.Args[first]; {
		case is(arg, "NX"):
			o.absent = true
		case is(arg, "XX"):
			o.present = true
		case is(arg, "CH"):
			o.changed = true
		default:
			break words
		}
	}
	n := len(c.Args) - first
	if n == 0 || n%3 != 0 || o.absent && o.present {
		c.fail(ErrSyntax)
		return
	}
	scores := make([]float64, 0, n/3)
	for i := first; i < len(c.Args); i += 3 {
		p, ok := c.parseGeoPosition(i)
		if !ok {
			return
		}
		scores = append(scores, p.Score())
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	var count int64
	changed := false
	for i, score := range scores {
		result, err := o.apply(&z, score, c.Args[first+3*i+2])
		if err != nil {
			c.Fail(err)
			return
		}
		count += bit(result.added || o.changed && result.updated)
		changed = changed || result.added || result.updated
	}
	if changed {
		z.SaveAndNotify("zadd")
	}
	c.Out.Int(count)
}

func geodistCommand(c *Ctx, w *dataCall) {
	unit := 1.0
	switch len(c.Args) {
	case 4:
	case 5:
		var ok bool
		if unit, ok = c.parseUnit(4); !ok {
			return
		}
	default:
		c.fail(ErrSyntax)
		return
	}
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	a, okA := z.Score(c.Args[2])
	b, okB := z.Score(c.Args[3])
	if !okA || !okB {
		c.Out.Null()
		return
	}
	c.replyDistance(datatype.GeoDistance(datatype.GeoPosition(a), datatype.GeoPosition(b)), unit)
}

func geohashCommand(c *Ctx, w *dataCall) {
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	c.Out.Array(len(c.Args) - 2)
	for _, member := range c.Args[2:] {
		if score, ok := z.Score(member); ok {
			text := datatype.GeoPosition(score).Geohash()
			c.Out.Bulk(text[:])
		} else {
			c.Out.Null()
		}
	}
}

func geoposCommand(c *Ctx, w *dataCall) {
	z, ok := openZSet(c, w)
	if !ok {
		return
	}
	c.Out.Array(len(c.Args) - 2)
	for _, member := range c.Args[2:] {
		if score, ok := z.Score(member); ok {
			replyPosition(c, score)
		} else {
			c.Out.NullArray()
		}
	}
}

func replyPosition(c *Ctx, score float64) {
	p := datatype.GeoPosition(score)
	c.Out.Array(2)
	c.Out.Decimal(p.Lon)
	c.Out.Decimal(p.Lat)
}
