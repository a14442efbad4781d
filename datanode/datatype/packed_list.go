package datatype

// putItems inserts values at offset at of p, the single-row encoding of a list. It reverses their order if reverse is
// set. It modifies p in place and may grow it.
func putItems(p []byte, at int, reverse bool, values ...[]byte) []byte {
	n := countPacked(p)
	room := itemsSize(values)
	p = splice(p, at, at, room)
	end := at + room
	for _, v := range values {
		size := chunkSize(len(v))
		if reverse {
			end -= size
			appendChunk(p[end:end:end+size], v)
		} else {
			appendChunk(p[at:at:at+size], v)
			at += size
		}
	}
	setPackedCount(p, n+len(values))
	return p
}

// itemsSize returns the encoded size of values, including their length prefixes.
func itemsSize(values [][]byte) (size int) {
	for _, v := range values {
		size += chunkSize(len(v))
	}
	return size
}

// setItem replaces the element in p[from:to].
func setItem(p []byte, from, to int, value []byte) []byte {
	room := chunkSize(len(value))
	p = splice(p, from, to, room)
	appendChunk(p[from:from:from+room], value)
	return p
}

// cutItems removes elements that equal value from the packed list in p. It skips the first skip matches, and removes at
// most limit.
func cutItems(p, value []byte, skip, limit int64) []byte {
	w := walkItems(p)
	end, left := packedHeader, 0
	for w.next() {
		if string(w.data) == string(value) {
			if skip--; skip < 0 && limit > 0 {
				limit--
				continue
			}
		}
		end += copy(p[end:], p[w.start:w.at]) // This only overwrites bytes that were already read.
		left++
	}
	setPackedCount(p, left)
	return p[:end]
}
