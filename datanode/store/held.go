package store

import (
	"unsafe"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
)

// Held returns what a transaction that has ended keeps for its next run, in bytes.
func (tx *Tx) Held() int {
	over := 0
	if tx.over != nil {
		over = cap(tx.over.all) * int(unsafe.Sizeof(txRow{}))
	}
	if tx.step != nil {
		over += tx.step.Held()
	}
	over += cap(tx.made)*int(unsafe.Sizeof(newVersion{})) + cap(tx.prefetchQueue)*int(unsafe.Sizeof(rowcache.ID{}))
	return over + tx.keys.held() + tx.others.held() + cap(tx.records) + cap(tx.key) + cap(tx.page) + cap(tx.order)*int(unsafe.Sizeof((*txRow)(nil))) +
		cap(tx.deltas)*int(unsafe.Sizeof(replog.Delta{})) + cap(tx.ranges)*int(unsafe.Sizeof(span{}))
}

func (s *rowSet) held() int {
	return cap(s.Buf) + cap(s.rows)*int(unsafe.Sizeof(txRow{})) + cap(s.table)*int(unsafe.Sizeof(int32(0)))
}
