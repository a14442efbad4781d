package datatype

import "math"

// GeoPolygon returns the area within a polygon. As in Valkey, its edges are straight lines on a map of longitudes and
// latitudes, and distances are measured from the mean of its vertices on the sphere.
func GeoPolygon(vertices []GeoPoint) GeoArea {
	g := GeoArea{Unit: 1, polygon: &vertices, low: vertices[0], high: vertices[0]}
	var x, y, z float64
	for _, p := range vertices {
		g.low = GeoPoint{min(g.low.Lon, p.Lon), min(g.low.Lat, p.Lat)}
		g.high = GeoPoint{max(g.high.Lon, p.Lon), max(g.high.Lat, p.Lat)}
		lon, lat := float64(p.Lon*degree), float64(p.Lat*degree)
		x += float64(exactCos(lat) * exactCos(lon))
		y += float64(exactCos(lat) * exactSin(lon))
		z += exactSin(lat)
	}
	g.Center = GeoPoint{Lon: exactAtan2(y, x) / degree, Lat: exactAtan2(z, math.Sqrt(float64(x*x)+float64(y*y))) / degree}
	for _, corner := range [...]GeoPoint{g.low, g.high, {g.low.Lon, g.high.Lat}, {g.high.Lon, g.low.Lat}} {
		g.Radius = max(g.Radius, GeoDistance(g.Center, corner))
	}
	return g
}

// inPolygon reports whether a ray from p to the east crosses an odd number of the polygon's edges.
func (g *GeoArea) inPolygon(p GeoPoint) (inside bool) {
	if p.Lat < g.low.Lat || p.Lat > g.high.Lat || p.Lon < g.low.Lon || p.Lon > g.high.Lon {
		return false
	}
	vertices := *g.polygon
	g.EdgeTests += len(vertices)
	from := vertices[len(vertices)-1]
	for _, to := range vertices {
		if (to.Lat > p.Lat) != (from.Lat > p.Lat) && p.Lon < to.Lon+(from.Lon-to.Lon)*(p.Lat-to.Lat)/(from.Lat-to.Lat) {
			inside = !inside
		}
		from = to
	}
	return inside
}
