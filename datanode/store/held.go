package store

import (
	"unsafe"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
)

// Held returns what a transaction that has ended keeps for its next run, in bytes.
func (tx *Tx) Held() int {
	over := 0
	if tx.reader.writeCursor != nil {
		over = cap(tx.reader.writeCursor.all) * int(unsafe.Sizeof(txRow{}))
	}
	if tx.spill.step != nil {
		over += tx.spill.step.Held()
	}
	over += cap(tx.spill.versions)*int(unsafe.Sizeof(newVersion{})) + cap(tx.prefetchQueue)*int(unsafe.Sizeof(rowcache.ID{}))
	return over + tx.keys.held() + tx.others.held() + cap(tx.entry.records) + cap(tx.key) + cap(tx.page) + cap(tx.entry.order)*int(unsafe.Sizeof((*txRow)(nil))) +
		cap(tx.entry.deltas)*int(unsafe.Sizeof(replog.Delta{})) + cap(tx.ranges)*int(unsafe.Sizeof(span{}))
}

func (s *rowSet) held() int {
	return cap(s.Buf) + cap(s.rows)*int(unsafe.Sizeof(txRow{})) + cap(s.table)*int(unsafe.Sizeof(int32(0)))
}
