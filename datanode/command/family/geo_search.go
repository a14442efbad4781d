package family

import (
	"cmp"
	"math"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// geoForm identifies one of the four geo search commands.
type geoForm uint8

const (
	geoRadius geoForm = iota
	geoRadiusByMember
	geoSearching
	geoSearchStore
)

// geoSearch holds the arguments and the results of one geo search.
type geoSearch struct {
	form   geoForm
	source datatype.ZSet
	there  bool // The source key exists.
	area   datatype.GeoArea

	from, shape             bool // GEOSEARCH has been given a FROM option, and a BY option.
	fromMember, byBox       bool // These options were FROMMEMBER, and BYBOX.
	byPolygon               bool // BYPOLYGON stands for both, and excludes every other FROM and BY option.
	withDist, withHash      bool
	withCoord, any          bool
	ascending, descending   bool
	count                   int64 // Zero means no limit.
	target                  []byte
	stores, storesDistances bool

	hits  topN[geoHit]
	found int // Number of members found within the area.
	bytes int // Total size of the members in hits.
}

func georadiusCommand(c *Ctx, w *dataCall)         { geosearch(c, w, geoRadius) }
func georadiusbymemberCommand(c *Ctx, w *dataCall) { geosearch(c, w, geoRadiusByMember) }
func geosearchCommand(c *Ctx, w *dataCall)         { geosearch(c, w, geoSearching) }
func geosearchstoreCommand(c *Ctx, w *dataCall)    { geosearch(c, w, geoSearchStore) }

// geoKeys finds the keys of GEORADIUS: the source, and the STORE or STOREDIST target. The target may be named anywhere
// after the radius, and the last one counts.
func geoKeys(args [][]byte, dst []int) []int {
	dst = append(dst, 1)
	if at := geoTarget(args); at > 0 {
		dst = append(dst, at)
	}
	return dst
}

func geoTarget(args [][]byte) (at int) {
	for i := 5; i < len(args)-1; i++ {
		if is(args[i], "STORE") || is(args[i], "STOREDIST") {
			i++
			at = i
		}
	}
	return at
}

// georadiusUnsent estimates, for the quota check, how much GEORADIUS with STORE adds. It uses the size of the source as
// an upper bound.
func georadiusUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	at := geoTarget(args)
	if at == 0 {
		return 0, 0
	}
	return absent(tx, db, args[at]), storedBytes(tx, db, args[1])
}

func geosearch(c *Ctx, w *dataCall, form geoForm) {
	g := &geoSearch{form: form}
	if !g.openAndParsePositional(c, w) || !g.parse(c) {
		return
	}
	if g.there {
		g.search(c, w)
	}
	switch {
	case g.area.EdgeTests > polygonEdgeTestsMax:
		c.fail("ERR GEOSEARCH BYPOLYGON may make at most 100000000 edge tests (vertices times members in the bounding box)")
	case g.bytes > store.MaxTxBytes:
		c.Fail(store.ErrTooLarge)
	case g.stores:
		g.store(c, w)
	default:
		g.reply(c)
	}
}

// openAndParsePositional opens the source key and parses GEORADIUS' positional arguments, or replies with an error. As in Redis, the
// center member is looked up before the later arguments are parsed.
func (g *geoSearch) openAndParsePositional(c *Ctx, w *dataCall) bool {
	key := c.Args[1]
	if g.form == geoSearchStore {
		key, g.target, g.stores = c.Args[2], c.Args[1], true
	}
	var err error
	if g.source, err = w.spaceWithHitStats(c).ZSet(key); err != nil {
		c.Fail(err)
		return false
	}
	g.there = g.source.Len() > 0
	var ok bool
	switch {
	case g.form == geoRadius:
		g.area.Center, ok = c.parseGeoPosition(2)
		return ok && g.parseRadius(c, 4)
	case g.form == geoRadiusByMember && g.there:
		return g.parseCenterMember(c, 2) && g.parseRadius(c, 3)
	}
	return true
}

// parseCenterMember sets the search's center to the position of the member in Args[at], or replies with an error.
func (g *geoSearch) parseCenterMember(c *Ctx, at int) bool {
	score, ok := g.source.Score(c.Args[at])
	if !ok {
		c.fail("ERR could not decode requested zset member")
	}
	g.area.Center = datatype.GeoPosition(score)
	return ok
}

// parseRadius reads a radius and its unit, or replies with an error.
func (g *geoSearch) parseRadius(c *Ctx, at int) (ok bool) {
	if g.area.Radius, ok = datatype.ParseFloat(c.Args[at]); !ok {
		c.fail("ERR need numeric radius")
		return false
	}
	if g.area.Radius < 0 {
		c.fail("ERR radius cannot be negative")
		return false
	}
	g.area.Box = false
	g.area.Unit, ok = c.parseUnit(at + 1)
	return ok
}

// parseBox reads a width, a height and their unit, or replies with an error.
func (g *geoSearch) parseBox(c *Ctx, at int) (ok bool) {
	if g.area.Width, ok = datatype.ParseFloat(c.Args[at]); !ok {
		c.fail("ERR need numeric width")
		return false
	}
	if g.area.Height, ok = datatype.ParseFloat(c.Args[at+1]); !ok {
		c.fail("ERR need numeric height")
		return false
	}
	if g.area.Width < 0 || g.area.Height < 0 {
		c.fail("ERR height or width cannot be negative")
		return false
	}
	g.area.Box = true
	g.area.Unit, ok = c.parseUnit(at + 2)
	return ok
}

const (
	// polygonVerticesMax bounds the work for each member that a search with BYPOLYGON tests.
	polygonVerticesMax = 10_000
	// polygonEdgeTestsMax bounds the work of the whole search.
	polygonEdgeTestsMax = 100_000_000
)

// parsePolygon reads Valkey's option BYPOLYGON in Args[at] and returns how many words it takes, or replies with an error.
func (g *geoSearch) parsePolygon(c *Ctx, at int) (words int, ok bool) {
	n, ok := datatype.ParseInt(c.Args[at+1])
	switch {
	case !ok:
		c.fail("ERR invalid number of vertices")
		return 0, false
	case n < 3 || n > int64(len(c.Args)-at-2)/2:
		c.fail("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")
		return 0, false
	case n > polygonVerticesMax:
		c.fail("ERR GEOSEARCH BYPOLYGON may have at most 10000 vertices")
		return 0, false
	}
	vertices := allocate[datatype.GeoPoint](c, int(n))
	for i := range vertices {
		if vertices[i], ok = c.parseGeoPosition(at + 2 + 2*i); !ok {
			return 0, false
		}
	}
	g.area = datatype.GeoPolygon(vertices)
	store.WorkBudget(c.Tx).RequireUnlimited() // Each candidate is compared with every vertex.
	return 2 + 2*len(vertices), true
}

// parse reads the options, or replies with an error.
func (g *geoSearch) parse(c *Ctx) bool {
	at := [...]int{geoRadius: 6, geoRadiusByMember: 5, geoSearching: 2, geoSearchStore: 3}[g.form]
	for at < len(c.Args) {
		n, ok := g.parseOption(c, at)
		if !ok {
			return false
		}
		at += n
	}
	searching := g.form == geoSearching || g.form == geoSearchStore
	switch {
	case g.stores && (g.withDist || g.withHash || g.withCoord):
		what := "STORE option in GEORADIUS"
		if g.form == geoSearchStore {
			what = "GEOSEARCHSTORE"
		}
		c.Out.Error("ERR " + what + " is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
	case searching && !g.from:
		c.Out.Error("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + string(c.Args[0]))
	case searching && !g.shape:
		c.Out.Error("ERR exactly one of BYRADIUS and BYBOX can be specified for " + string(c.Args[0]))
	case g.any && g.count == 0:
		c.fail("ERR the ANY argument requires COUNT argument")
	default:
		if g.count > 0 && !g.any && !g.descending {
			g.ascending = true
		}
		return true
	}
	return false
}

// parseOption reads the option in Args[at] and returns how many words it takes, or replies with an error.
func (g *geoSearch) parseOption(c *Ctx, at int) (words int, ok bool) {
	arg, left := c.Args[at], len(c.Args)-at-1
	switch {
	case is(arg, "WITHDIST"):
		g.withDist = true
	case is(arg, "WITHHASH"):
		g.withHash = true
	case is(arg, "WITHCOORD"):
		g.withCoord = true
	case is(arg, "ANY"):
		g.any = true
	case is(arg, "ASC"):
		g.ascending, g.descending = true, false
	case is(arg, "DESC"):
		g.ascending, g.descending = false, true
	case is(arg, "COUNT") && left >= 1:
		g.count, ok = c.parseIntInRange(at+1, 1, math.MaxInt64, "ERR COUNT must be > 0")
		return 2, ok
	case g.form == geoSearching || g.form == geoSearchStore:
		return g.parseSearchOption(c, at)
	case c.Spec.Flags&FlagReadOnly == 0 && left >= 1 && (is(arg, "STORE") || is(arg, "STOREDIST")):
		g.target, g.stores, g.storesDistances = c.Args[at+1], true, is(arg, "STOREDIST")
		return 2, true
	default:
		c.fail(ErrSyntax)
		return 0, false
	}
	return 1, true
}

// parseSearchOption is like parseOption, for the options that only GEOSEARCH and GEOSEARCHSTORE have.
func (g *geoSearch) parseSearchOption(c *Ctx, at int) (words int, ok bool) {
	arg, left := c.Args[at], len(c.Args)-at-1
	switch {
	case is(arg, "STOREDIST") && g.form == geoSearchStore:
		g.storesDistances = true
		return 1, true
	case g.byPolygon:
	case is(arg, "BYPOLYGON") && left >= 2 && !g.from && !g.shape:
		g.from, g.shape, g.byPolygon = true, true, true
		return g.parsePolygon(c, at)
	case is(arg, "FROMMEMBER") && left >= 1 && (!g.from || g.fromMember):
		if g.there && !g.parseCenterMember(c, at+1) {
			return 0, false
		}
		g.from, g.fromMember = true, true
		return 2, true
	case is(arg, "FROMLONLAT") && left >= 2 && (!g.from || !g.fromMember):
		g.area.Center, ok = c.parseGeoPosition(at + 1)
		g.from = true
		return 3, ok
	case is(arg, "BYRADIUS") && left >= 2 && (!g.shape || !g.byBox):
		g.shape = true
		return 3, g.parseRadius(c, at+1)
	case is(arg, "BYBOX") && left >= 3 && (!g.shape || g.byBox):
		g.shape, g.byBox = true, true
		return 4, g.parseBox(c, at+1)
	}
	c.fail(ErrSyntax)
	return 0, false
}

// geoHit is a member within the area.
type geoHit struct {
	member          []byte
	distance, score float64
	number          int // Sequence number in the order of discovery.
}

// nearer sorts hits by ascending distance, and farther by descending distance. Hits at equal distance stay in the order
// of discovery.
func nearer(a, b geoHit) int {
	return cmp.Or(cmp.Compare(a.distance, b.distance), cmp.Compare(a.number, b.number))
}

func farther(a, b geoHit) int {
	return cmp.Or(cmp.Compare(b.distance, a.distance), cmp.Compare(a.number, b.number))
}

// geoCandidateCost is the estimated cost of computing a member's distance.
const geoCandidateCost = 150 * time.Nanosecond

// search scans the score ranges that cover the area. It retains only the hits that the reply needs, so with COUNT it
// holds at most that many.
func (g *geoSearch) search(c *Ctx, w *dataCall) {
	g.hits.compare = nearer
	if g.descending {
		g.hits.compare = farther
	}
	if !g.any {
		g.hits.n = g.count
	}
	more := true
	for _, r := range g.area.ScoreRanges() {
		g.source.Walk(g.source.SpanByScore(r), false, 0, -1, func(member []byte, score float64) bool {
			store.WorkBudget(c.Tx).Spend(geoCandidateCost)
			if distance, ok := g.area.DistanceIfInside(datatype.GeoPosition(score)); ok {
				more = g.addHit(c, w, geoHit{member, distance, score, g.found})
				g.found++
			}
			more = more && g.area.EdgeTests <= polygonEdgeTestsMax
			return more
		})
		if !more {
			break
		}
	}
	if g.ascending || g.descending {
		g.hits.sort()
	}
}

// addHit adds a hit if it is among the best so far, and reports whether the search should continue.
func (g *geoSearch) addHit(c *Ctx, w *dataCall, hit geoHit) bool {
	if !g.hits.accepts(hit) {
		return true
	}
	var buf []byte
	if g.hits.full() {
		buf = g.hits.list[0].member // Reuse the buffer of the hit that is evicted.
	}
	g.bytes += len(hit.member) - len(buf)
	w.Tx.ChargeBuffer(g.bytes + 2*g.hits.Len()*int(unsafe.Sizeof(hit)))
	hit.member = append(buf[:0], hit.member...)
	g.hits.add(hit)
	switch {
	case g.any && int64(g.hits.Len()) >= g.count:
		return false
	case g.stores || g.hits.n > 0:
		return g.bytes <= store.MaxTxBytes
	}
	return c.Out.ensureRoom(g.bytes + bulkOverhead*g.hits.Len())
}

func (g *geoSearch) reply(c *Ctx) {
	parts := 1 + int(bit(g.withDist)+bit(g.withHash)+bit(g.withCoord))
	c.Out.Array(g.hits.Len())
	for _, hit := range g.hits.list {
		if parts > 1 {
			c.Out.Array(parts)
		}
		c.Out.Bulk(hit.member)
		if g.withDist {
			c.replyDistance(hit.distance, g.area.Unit)
		}
		if g.withHash {
			c.Out.Int(int64(hit.score))
		}
		if g.withCoord {
			replyPosition(c, hit.score)
		}
		if c.Out.Overflowed() {
			return
		}
	}
}

// store writes the result as a sorted set. The target may be the source key.
func (g *geoSearch) store(c *Ctx, w *dataCall) {
	event := "georadiusstore"
	if g.form == geoSearchStore {
		event = "geosearchstore"
	}
	storeScored(c, w, g.target, event, func(add func([]byte, float64) bool) {
		for _, hit := range g.hits.list {
			score := hit.score
			if g.storesDistances {
				score = hit.distance / g.area.Unit
			}
			add(hit.member, score)
		}
	})
}
