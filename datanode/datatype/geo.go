package datatype

import (
	"math"
)

// As in Redis (geohash.c, after ardb), a position is stored as the score of a sorted set member. The score interleaves
// 26 bits of longitude and 26 bits of latitude, longitude first. A search picks the finest grid in which a block of 3
// by 3 cells covers the area. Each cell is a range of scores, and every member in these ranges is tested.
const (
	geoSteps     = 26 // bits of each coordinate
	geoLonMax    = 180.0
	geoLatMax    = 85.05112878
	geoLatMaxStd = 90.0                   // The latitude range of standard geohashes.
	earthRadius  = 6372797.560856         // meters
	mercatorMax  = 20037726.37            // meters
	degree       = float64(math.Pi) / 180 // in radians
	geoEven      = 0x5555555555555555     // the bits of latitudes
)

// GeoPoint is a position in degrees.
type GeoPoint struct{ Lon, Lat float64 }

// Valid reports whether a position can be stored.
func (p GeoPoint) Valid() bool {
	return p.Lon >= -geoLonMax && p.Lon <= geoLonMax && p.Lat >= -geoLatMax && p.Lat <= geoLatMax
}

// Score is what is stored for a valid position.
func (p GeoPoint) Score() float64 { return float64(p.cell(geoLatMax, geoSteps).bits) }

// GeoPosition returns the center of the cell that a score encodes.
func GeoPosition(score float64) GeoPoint {
	low, high := geoCell{geoBits(score), geoSteps}.corners()
	return GeoPoint{
		Lon: min(max((low.Lon+high.Lon)/2, -geoLonMax), geoLonMax),
		Lat: min(max((low.Lat+high.Lat)/2, -geoLatMax), geoLatMax),
	}
}

// geoBits converts a score to an integer as C does on the machines that Redis runs on, also for scores that aren't
// positions.
func geoBits(score float64) uint64 {
	switch {
	case score >= 1<<64:
		return 0
	case score >= 1<<63:
		return uint64(int64(score-1<<63)) | 1<<63
	case score > -1<<63:
		return uint64(int64(score))
	}
	return 1 << 63
}

// Geohash returns the standard 11-character geohash. It encodes 50 bits, so the last character is always 0.
func (p GeoPoint) Geohash() [11]byte {
	const alphabet = "0123456789bcdefghjkmnpqrstuvwxyz"
	bits := p.cell(geoLatMaxStd, geoSteps).bits
	var text [11]byte
	for i := range 10 {
		text[i] = alphabet[bits>>(52-5*(i+1))&0x1f]
	}
	text[10] = alphabet[0]
	return text
}

// geoCell is one cell of a grid with 2^steps rows and columns.
type geoCell struct {
	bits  uint64
	steps uint
}

func (p GeoPoint) cell(latMax float64, steps uint) geoCell {
	lat := (p.Lat + latMax) / (latMax + latMax) * float64(uint64(1)<<steps)
	lon := (p.Lon + geoLonMax) / (geoLonMax + geoLonMax) * float64(uint64(1)<<steps)
	return geoCell{spreadBits(uint32(lat)) | spreadBits(uint32(lon))<<1, steps}
}

// corners returns the cell's south-western corner, and the opposite one.
func (c geoCell) corners() (low, high GeoPoint) {
	lat, lon := gatherBits(c.bits), gatherBits(c.bits>>1)
	side := float64(uint64(1) << c.steps)
	at := func(n uint32, of float64) float64 { return -of + float64(float64(n)/side*(of+of)) }
	return GeoPoint{at(lon, geoLonMax), at(lat, geoLatMax)}, GeoPoint{at(lon+1, geoLonMax), at(lat+1, geoLatMax)}
}

// neighbor returns the cell that is the given number of columns east and rows north of c. It wraps around at the grid's
// edges.
func (c geoCell) neighbor(east, north int) geoCell {
	lat, lon := gatherBits(c.bits), gatherBits(c.bits>>1)
	wrap := func(n uint32, by int) uint32 {
		if by == 0 {
			return n // At the very edge, n is one column or row out of range, and must stay so.
		}
		return (n + uint32(by)) & (1<<c.steps - 1)
	}
	return geoCell{spreadBits(wrap(lat, north)) | spreadBits(wrap(lon, east))<<1, c.steps}
}

// scores returns the range of scores of the positions in the cell.
func (c geoCell) scores() ScoreRange {
	shift := 2 * (geoSteps - c.steps)
	return ScoreRange{Min: float64(c.bits << shift), Max: float64((c.bits + 1) << shift), MaxOpen: true}
}

// spreadBits puts zeros between the bits.
func spreadBits(v uint32) uint64 {
	x := uint64(v)
	x = (x | x<<16) & 0x0000ffff0000ffff
	x = (x | x<<8) & 0x00ff00ff00ff00ff
	x = (x | x<<4) & 0x0f0f0f0f0f0f0f0f
	x = (x | x<<2) & 0x3333333333333333
	return (x | x<<1) & geoEven
}

// gatherBits takes every second bit.
func gatherBits(x uint64) uint32 {
	x &= geoEven
	x = (x | x>>1) & 0x3333333333333333
	x = (x | x>>2) & 0x0f0f0f0f0f0f0f0f
	x = (x | x>>4) & 0x00ff00ff00ff00ff
	x = (x | x>>8) & 0x0000ffff0000ffff
	return uint32(x | x>>16)
}

// GeoDistance is the length of the great circle between two positions in meters, by the haversine formula on a sphere.
func GeoDistance(a, b GeoPoint) float64 { return haversine(a, b, exactSin, exactCos, exactAsin) }

func haversine(a, b GeoPoint, sin, cos, asin func(float64) float64) float64 {
	latA, lonA, latB, lonB := float64(a.Lat*degree), float64(a.Lon*degree), float64(b.Lat*degree), float64(b.Lon*degree)
	u, v := sin((latB-latA)/2), sin((lonB-lonA)/2)
	return 2 * earthRadius * asin(math.Sqrt(float64(u*u)+float64(cos(latA)*cos(latB)*v*v)))
}

// farther reports whether two positions are more than the given distance apart. It only uses the slow, exactly rounded
// functions for close calls.
func farther(a, b GeoPoint, meters float64) bool {
	d := haversine(a, b, math.Sin, math.Cos, math.Asin)
	if doubt := 1e-3 + 1e-9*meters; d > meters+doubt {
		return true
	} else if d < meters-doubt {
		return false
	}
	return GeoDistance(a, b) > meters
}

// GeoArea is a search area: a circle, a box aligned with the lines of latitude, or a GeoPolygon.
type GeoArea struct {
	Center        GeoPoint
	Box           bool
	Radius        float64 // of a circle, in units
	Width, Height float64 // of a box, in units
	Unit          float64 // in meters
	EdgeTests     int     // Number of polygon edges that calls of DistanceIfInside have tested.

	polygon *[]GeoPoint // A pointer, so that a GeoArea stays comparable.

	// low and high are the corners of the polygon's bounding box. The circle of Radius reaches all four corners, but may
	// not cover a box wider than 180 degrees. A search can then miss members, as it does in Valkey.
	low, high GeoPoint

	centerAngle, centerCos float64 // The last argument and result that cos has cached.
}

// DistanceIfInside returns how far a position is from the center, in meters, if it lies within.
func (g *GeoArea) DistanceIfInside(p GeoPoint) (meters float64, ok bool) {
	if g.polygon != nil {
		if !g.inPolygon(p) {
			return 0, false
		}
	} else if g.Box {
		// The width is measured at the position's own latitude.
		if farther(p, GeoPoint{g.Center.Lon, p.Lat}, float64(g.Width*g.Unit)/2) || farther(p, GeoPoint{p.Lon, g.Center.Lat}, float64(g.Height*g.Unit)/2) {
			return 0, false
		}
	} else if farther(g.Center, p, float64(g.Radius*g.Unit)) {
		return 0, false
	}
	return haversine(g.Center, p, exactSin, g.cos, exactAsin), true
}

// cos is exactCos, but computes the cosine of the center's latitude only once.
func (g *GeoArea) cos(x float64) float64 {
	if x != float64(g.Center.Lat*degree) {
		return exactCos(x)
	}
	if g.centerCos == 0 || g.centerAngle != x {
		g.centerAngle = x
		g.centerCos = exactCos(x)
	}
	return g.centerCos
}

// ScoreRanges returns the score ranges to scan. They are in Redis' order, which determines the order of unsorted results.
func (g *GeoArea) ScoreRanges() []ScoreRange {
	low, high := g.bounds()
	radius := g.Radius
	if g.Box {
		radius = math.Sqrt(float64(g.Width/2*(g.Width/2)) + float64(g.Height/2*(g.Height/2)))
	}
	steps := geoEstimate(float64(radius*g.Unit), g.Center.Lat)
	from := g.Center
	if !from.Valid() { // The center of a polygon around a pole may lie outside the grid.
		from.Lat = math.Copysign(math.Floor(geoLatMax), from.Lat)
	}
	center := from.cell(geoLatMax, steps)
	_, north := center.neighbor(0, 1).corners()
	south, _ := center.neighbor(0, -1).corners()
	_, east := center.neighbor(1, 0).corners()
	west, _ := center.neighbor(-1, 0).corners()
	if steps > 1 && (north.Lat < high.Lat || south.Lat > low.Lat || east.Lon < high.Lon || west.Lon > low.Lon) {
		steps--
		center = from.cell(geoLatMax, steps)
	}
	own, opposite := center.corners()
	ranges, last := []ScoreRange{center.scores()}, center
	for _, n := range [...]struct{ east, north int }{{0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}} {
		useless := n.north < 0 && own.Lat < low.Lat || n.north > 0 && opposite.Lat > high.Lat || n.east < 0 && own.Lon < low.Lon || n.east > 0 && opposite.Lon > high.Lon
		if steps >= 2 && useless {
			continue
		}
		// In a 2x2 grid, opposite neighbours are the same cell.
		if c := center.neighbor(n.east, n.north); len(ranges) == 1 || c != last {
			ranges, last = append(ranges, c.scores()), c
		}
	}
	return ranges
}

// bounds returns the corners of a box around the area, in degrees; they may lie outside of the world.
func (g *GeoArea) bounds() (low, high GeoPoint) {
	if g.polygon != nil {
		return g.low, g.high
	}
	height, width := float64(g.Unit*g.Radius), float64(g.Unit*g.Radius)
	if g.Box {
		height, width = g.Unit*(g.Height/2), g.Unit*(g.Width/2)
	}
	lat := height / earthRadius / degree
	nearer := g.Center.Lat + lat // The latitude nearest to the pole, where degrees of longitude are shortest.
	if g.Center.Lat < 0 {
		nearer = g.Center.Lat - lat
	}
	lon := width / earthRadius / math.Cos(nearer*degree) / degree
	return GeoPoint{g.Center.Lon - lon, g.Center.Lat - lat}, GeoPoint{g.Center.Lon + lon, g.Center.Lat + lat}
}

// geoEstimate returns the finest grid in which nine cells usually cover a circle with that radius.
func geoEstimate(meters, lat float64) uint {
	if meters == 0 {
		return geoSteps
	}
	steps := -1
	for ; meters < mercatorMax; meters *= 2 {
		steps++
	}
	if math.Abs(lat) > 66 { // cells get narrower towards the poles
		steps--
		if math.Abs(lat) > 80 {
			steps--
		}
	}
	return uint(min(max(steps, 1), geoSteps))
}
