package vector

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/vector/kernel"
)

// split divides a partition in two. Both get a new center, so all codes are made again from the vectors.
func (v *view) split(partition int) {
	members := v.members(v.take(partition))
	if v.partitions == 1 {
		v.setOrigin(members)
	}
	stay, leave := v.bisect(members)
	v.build(partition, stay)
	added := v.partitions
	v.relocate(v.build(added, leave), added)
}

func (v *view) members(c centroid, entries []byte) (members []member) {
	for entry := range slices.Chunk(entries, v.entryBytes()) {
		m := member{id: vectorID(entry), point: v.newPoint()}
		if blob, _ := v.vector(m.id); blob != nil {
			v.toPoint(m.point, blob)
		} else {
			v.addCenter(m.point, c, 1) // The journal has the vector's removal. Until then, any point will do.
		}
		members = append(members, m)
	}
	return members
}

// build writes a partition of the members, and returns its entries.
func (v *view) build(partition int, members []member) []byte {
	c, entries := v.newCentroid(members), make([]byte, 0, len(members)*v.entryBytes())
	for _, m := range members {
		entries = v.appendEntry(entries, m, c)
	}
	v.setCentroid(partition, c)
	v.store(partition, c, entries)
	return entries
}

// setOrigin moves the origin into the data, so that the eight bits of a centroid aren't spent on an offset that all vectors share. It
// invalidates all centroids. It takes the median, because one outlier would spoil a mean for good.
func (v *view) setOrigin(members []member) {
	var column [15]float32
	for i := range v.origin {
		v.t.Meter.Spend(2)
		for j := range column {
			column[j] = members[j*len(members)/len(column)].point[i]
		}
		slices.Sort(column[:])
		v.origin[i] = column[len(column)/2]
	}
	v.t.Set(rowName(originRow, 0), appendFloat32s(nil, v.origin...))
}

// bisect divides members by 2-means. Each side gets at least a quarter, even if all points are equal, so neither is merged soon.
func (v *view) bisect(members []member) (larger, smaller []member) {
	const iterations = 6
	middle, direction := v.newPoint(), v.newPoint()
	cut := len(members) / 2
	for range iterations {
		v.anchor(middle, members[:cut])
		v.anchor(direction, members[cut:])
		kernel.AddScaled(direction, middle, -1)
		kernel.AddScaled(middle, direction, 0.5)
		threshold, below := kernel.Dot(middle, direction), 0
		for i := range members {
			if members[i].side = kernel.Dot(members[i].point, direction); members[i].side < threshold {
				below++
			}
		}
		slices.SortFunc(members, func(a, b member) int { return cmp.Compare(a.side, b.side) })
		cut = min(max(below, len(members)/4), len(members)-len(members)/4)
	}
	if cut < len(members)/2 {
		return members[cut:], members[:cut]
	}
	return members[:cut], members[cut:]
}
