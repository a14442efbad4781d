package datatype

import "github.com/atolldb/atoll/datanode/store"

// BloomGrowth returns an upper bound on the bytes that adding items to the filter in row will store, for the quota
// check. A sub-filter that they may create counts with its full size.
func BloomGrowth(row *store.Row, items int) int64 {
	h, length := splitBloomRow(row)
	if h.FilterCount() < 1 {
		return 0
	}
	more := h.growthBytes(items)
	if row.Spread {
		pieceBytes := indexSize + int64(1)<<row.Piece
		unstored := int64(row.FullSizeBytes()) - int64(row.Bytes)
		more += min(unstored, int64(items)*int64(h.Filter(h.FilterCount()-1).Hashes)*pieceBytes)
	} else if more > 0 { // The filter may get spread.
		more += storedBloomBytes(length) - length
	}
	return more
}

// growthBytes returns the bytes of the sub-filters that adding items may create.
func (h BloomHeader) growthBytes(items int) (more int64) {
	n, size := h.FilterCount(), h.BitArrayBytes()
	f := h.Filter(n - 1)
	for left := int64(items) - int64(f.Capacity-min(f.Items, f.Capacity)); left > 0; left, n = left-int64(f.Capacity), n+1 {
		var err error
		if f, err = h.nextFilter(f, n, size); err != nil {
			break
		}
		size += int64(f.Bytes)
		more += storedBloomBytes(int64(f.Bytes)) + subFilterSize
	}
	return more
}

// MaxStoredBytes returns an upper bound on the bytes that a new filter with this header takes once all its pieces are stored.
// That includes the sub-filters that adding items may create.
func (h BloomHeader) MaxStoredBytes(items int) int64 {
	return int64(len(h)) + storedBloomBytes(h.BitArrayBytes()) + h.growthBytes(items)
}

// storedBloomBytes returns the most that length bytes of a filter count towards the quota, with the names of pieces.
func storedBloomBytes(length int64) int64 { return length + (length>>bloomPieceMin+1)*indexSize }

// BloomPadding returns an upper bound on the bytes that SetBits stores in addition to n bytes of data: the names of
// pieces, and the zeros at the start of the first. row is the filter's key row.
func BloomPadding(row *store.Row, n int) int64 {
	if !row.Spread || row.IsChargedFullSize() {
		return 0
	}
	return int64(n>>row.Piece+2)*indexSize + 1<<row.Piece
}
