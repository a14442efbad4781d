package vector

import (
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
)

// centroid describes where a partition lies. It has three float32s, and then a signed byte for each element:
//
//	anchor = origin + step * elements
//	center = shrink * anchor
//
// The center is the mean of the partition's points at its last split, and codes are relative to it. The anchor has the center's
// direction and the points' typical norm, and decides which partition is nearest. The center can't do that: the more a partition's points
// differ, the shorter is their mean, which makes it the nearest center for most other points too.
type centroid []byte

const centroidHeaderBytes = 12

func (c centroid) step() float32    { return float32At(c) }
func (c centroid) shrink() float32  { return float32At(c[4:]) }
func (c centroid) square() float32  { return float32At(c[8:]) } // The squared distance between the anchor and the origin.
func (c centroid) elements() []byte { return c[centroidHeaderBytes:] }

func (v *view) centroidBytes() int { return centroidHeaderBytes + v.width }

// member is a vector that is being assigned to a partition.
type member struct {
	id    vectorID
	point []float32
	side  float32 // Used by bisect.
}

// anchor fills dst with the anchor of at least one member, and returns the factor that makes it their mean.
func (v *view) anchor(dst []float32, members []member) (shrink float32) {
	v.t.Meter.Spend(len(members) * v.width / 512)
	clear(dst)
	weight, length := 1/float32(len(members)), float32(1)
	for _, m := range members {
		kernel.AddScaled(dst, m.point, weight)
	}
	if v.options.Metric != schema.Cosine {
		sum := 0.0
		for _, m := range members {
			sum += float64(norm(m.point))
		}
		length = float32(sum) * weight
	}
	if norm(dst) <= length/1e6 { // The mean has no direction.
		dst[0] = length
		return 0
	}
	shrink = min(norm(dst)/length, 1)
	scale(dst, 1/shrink)
	return shrink
}

func (v *view) newCentroid(members []member) centroid {
	offset := v.scratch
	shrink := v.anchor(offset, members)
	kernel.AddScaled(offset, v.origin, -1)
	step := max(slices.Max(offset), -slices.Min(offset), 1e-30) / math.MaxInt8
	elements := make([]byte, v.width)
	for i, x := range offset {
		level := math.RoundToEven(float64(x / step))
		elements[i], offset[i] = byte(int8(level)), float32(level)*step
	}
	return append(appendFloat32s(nil, step, shrink, kernel.Dot(offset, offset)), elements...)
}

// addCenter adds a multiple of a partition's center to point.
func (v *view) addCenter(point []float32, c centroid, factor float32) {
	kernel.AddScaled(point, v.origin, factor*c.shrink())
	kernel.AddScaledInt8(point, c.elements(), factor*c.shrink()*c.step())
}

// residual returns point minus a partition's center, in the scratch space.
func (v *view) residual(point []float32, c centroid) []float32 {
	copy(v.scratch, point)
	v.addCenter(v.scratch, c, -1)
	return v.scratch
}

// pageCentroids returns the number of centroids in a full page of the directory. A page fits into a processor's first-level cache.
func (v *view) pageCentroids() int { return max(24<<10/v.width, 1) }

// page returns the page of the directory that starts with the partition first. It is valid until the next read.
func (v *view) page(first int) []byte {
	row, _ := v.t.Get(rowName(directoryRow, first/v.pageCentroids()))
	mustBeValid(len(row) == min(v.partitions-first, v.pageCentroids())*v.centroidBytes(), "the directory")
	return row
}

// centroid returns a partition's centroid from the directory. It is valid until the next read.
func (v *view) centroid(partition int) centroid {
	slot := partition % v.pageCentroids()
	return v.page(partition - slot)[slot*v.centroidBytes():][:v.centroidBytes()]
}

// setCentroid replaces a centroid, adds one after the last, or removes the last if c is nil. It keeps the count of partitions.
func (v *view) setCentroid(partition int, c centroid) {
	slot, size := partition%v.pageCentroids(), v.centroidBytes()
	old := v.page(partition - slot)
	page := slices.Concat(old[:slot*size], c, old[min((slot+1)*size, len(old)):])
	v.partitions += (len(page) - len(old)) / size
	v.t.Set(rowName(directoryRow, partition/v.pageCentroids()), page)
}

// router is a point in the form that is compared with centroids.
type router struct {
	elements []int16
	step     float64
	byL2     bool // Otherwise the anchor with the largest inner product is the nearest.
}

func (v *view) newRouter(point []float32, byL2 bool) router {
	// With this norm, no element overflows, and neither does the product with a centroid of the largest width.
	const length = 32000
	if copy(v.scratch, point); byL2 {
		kernel.AddScaled(v.scratch, v.origin, -1)
	}
	r := router{make([]int16, v.width), max(float64(norm(v.scratch)), 1/elementMax) / length, byL2}
	inverse := 1 / r.step
	for i, x := range v.scratch {
		r.elements[i] = int16(math.RoundToEven(float64(x) * inverse))
	}
	return r
}

// distance returns the distance to an anchor, apart from a term that is the same for all anchors.
func (r *router) distance(c centroid) float64 {
	product := r.step * float64(c.step()) * float64(kernel.DotInt8(r.elements, c.elements()))
	if r.byL2 {
		return float64(c.square()) - 2*product
	}
	return -product
}

// nearestPartitions returns the nearest partition of each member, in one pass over the directory.
func (v *view) nearestPartitions(members []member) []int {
	routers, nearest, distances := make([]router, len(members)), make([]int, len(members)), make([]float64, len(members))
	for i, m := range members {
		routers[i], distances[i] = v.newRouter(m.point, true), math.Inf(1)
	}
	for first, size := 0, v.centroidBytes(); first < v.partitions; first += v.pageCentroids() {
		page := v.page(first)
		for i := range routers {
			v.t.Meter.Spend(len(page) / 4096)
			for slot := range len(page) / size {
				if d := routers[i].distance(page[slot*size:]); d < distances[i] {
					nearest[i], distances[i] = first+slot, d
				}
			}
		}
	}
	return nearest
}

// probeOrder yields all partitions, starting with the nearest to the target.
func (v *view) probeOrder(yield func(partition int) bool) {
	r := v.newRouter(v.target.point, v.options.Metric != schema.InnerProduct)
	var order heap
	for len(order) < v.partitions {
		page := v.page(len(order))
		order = search.Grow(v.t.Meter, order, len(page)/v.centroidBytes())
		for c := range slices.Chunk(page, v.centroidBytes()) {
			order = append(order, item{key: r.distance(c), number: uint64(len(order))})
		}
	}
	for order.build(); len(order) > 0; {
		if !yield(int(order.pop().number)) {
			return
		}
	}
}
