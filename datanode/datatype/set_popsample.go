package datatype

import (
	"bytes"
	"encoding/binary"
)

// popSample caches randomly chosen members of a large set for the next SPOP commands. A member that has left the set is
// skipped when it comes up, so other writers needn't invalidate the cache.
type popSample struct {
	version uint64 // The version of the set that the members belong to.
	asked   int    // The number of RandomForRemoval calls for that set.
	names   [][]byte
}

// A seek costs more than the rest of SPOP. So when many members are popped from one set, each seek fetches several.
// Members from many positions are shuffled together, so that neighbouring rows aren't always popped together.
const (
	drawSingly = 16 // The number of pops that use one seek each before sampling starts.
	drawPlaces = 16
	drawEach   = 4 // The members fetched by each of the drawPlaces seeks.
	drawMin    = 16 * drawPlaces * drawEach
)

// RandomForRemoval is RandomMember for a caller that will remove the member. The set must have one row per member, and must not be
// empty.
func (s *Set) RandomForRemoval(random func(int64) int64) []byte {
	d := &s.Buf.popSample
	if d.version != s.row.Version {
		*d = popSample{version: s.row.Version}
	}
	if d.asked++; d.asked <= drawSingly || s.row.Count < drawMin {
		return s.RandomMember(random)
	}
	if len(d.names) == 0 {
		s.refillSample(random)
	}
	for n := len(d.names) - 1; n >= 0; n-- {
		name := d.names[n]
		d.names = d.names[:n]
		if _, here := s.memberSize(name); here {
			return name
		}
	}
	return s.RandomMember(random)
}

// refillSample fetches members from several random positions, up to keepBytes in total.
func (s *Set) refillSample(random func(int64) int64) {
	d, size := &s.Buf.popSample, 0
places:
	for range drawPlaces {
		from := binary.BigEndian.AppendUint32(nil, uint32(random(1<<32)))
		for member := range s.sampleFrom(from, random(randomSteps), drawEach) {
			if size += len(member); size > keepBytes {
				break places // The members are large, so one seek for each costs comparatively little.
			}
			d.names = append(d.names, bytes.Clone(member))
		}
	}
	for i := range d.names {
		k := random(int64(i + 1))
		d.names[i], d.names[k] = d.names[k], d.names[i]
	}
}
