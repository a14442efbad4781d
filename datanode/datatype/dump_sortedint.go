package datatype

import (
	"iter"
	"math"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Redis has no sorted integers. DUMP writes them like a module's value, which only Atoll reads: their number, and then
// the integers in ascending order. An export writes them as a set of decimal strings.

func (w *dumpWriter) writeSortedInts(s Space, key []byte) {
	ints, _ := s.SortedInts(key)
	w.b = append(w.b, rdb.TypeModule)
	w.writeIntsModule(ints.Len(), ints.Range(0, math.MaxUint64, false))
}

func (w *dumpWriter) writeIntsModule(count int64, ints iter.Seq[uint64]) {
	w.b = rdb.AppendModuleUint(rdb.AppendModuleID(w.b, keytype.SortedInt.Name(), 0), uint64(count))
	for n := range ints {
		w.b = rdb.AppendModuleUint(w.b, n)
		if !w.more(len(w.b)) {
			break
		}
	}
	w.b = rdb.AppendModuleEnd(w.b)
}

// EncodeSortedInts returns the body of an rdb.TypeModule value that holds ints, which must be in strictly ascending order.
func EncodeSortedInts(ints []uint64) []byte {
	w := dumpWriter{more: func(int) bool { return true }}
	w.writeIntsModule(int64(len(ints)), slices.Values(ints))
	return w.b
}

func (w *dumpWriter) writeSortedIntsAsSet(s Space, key []byte) {
	ints, _ := s.SortedInts(key)
	w.b = rdb.AppendLength(append(w.b, rdb.TypeSet), uint64(ints.Len()))
	for n := range ints.Range(0, math.MaxUint64, false) {
		if w.pack = strconv.AppendUint(w.pack[:0], n, 10); !w.writeString(w.pack) {
			return
		}
	}
}

// SortedIntsOfSet converts the body of an rdb.TypeSet value, as an export writes it for sorted integers, to the result of
// EncodeSortedInts. ok is false if the body is malformed, or its members aren't ascending integers.
func SortedIntsOfSet(set []byte) (body []byte, ok bool) {
	var ints []uint64
	d := Dump{form: rdb.TypeSet, kind: store.TypeSet, body: set, split: true}
	err := d.each(func(i *dumpItem) error {
		n, err := strconv.ParseUint(string(i.name), 10, 64)
		if err != nil || len(ints) > 0 && n <= ints[len(ints)-1] {
			return ErrDump
		}
		ints = append(ints, n)
		return nil
	})
	return EncodeSortedInts(ints), err == nil
}

// readSortedInts validates a dump, and passes each integer to visit unless that is nil. The errors are ErrDump and those of visit.
func (d *Dump) readSortedInts(visit func(uint64) error) (count uint64, err error) {
	r := d.newReader()
	r.ModuleID()
	count = r.ModuleUint()
	for i, last := uint64(0), uint64(0); i < count; i++ {
		n := r.ModuleUint()
		if r.Err != nil || i > 0 && n <= last {
			return 0, ErrDump
		}
		if last = n; visit != nil {
			if err := visit(n); err != nil {
				return 0, err
			}
		}
	}
	if r.ModuleEnd(); r.Err != nil || count == 0 {
		return 0, ErrDump
	}
	return count, nil
}

func (d *Dump) sortedIntsStoredBytes() int64 {
	count, _ := d.readSortedInts(nil)
	return int64(count) * SortedIntBytes
}

func (s Space) prepareSortedIntsRestore(key []byte, d *Dump, expireMS int64) (write func(), err error) {
	count, err := d.readSortedInts(nil)
	if count*uint64(len(key)+SortedIntBytes) > store.MaxSpillBytes {
		err = errDumpTooLarge
	}
	return func() {
		ints := SortedInts{s.newCollection(key, keytype.SortedInt)}
		ints.row.ExpireMS = expireMS
		_, _ = d.readSortedInts(func(n uint64) error { // The same pass has just succeeded.
			ints.insert(len(ints.packed), n)
			return nil
		})
		ints.Save()
	}, err
}

func (s *splitter) splitSortedInts() error {
	if _, err := s.dump.readSortedInts(nil); err != nil {
		return err
	}
	if err := s.sendPlaceholderValue(); err != nil {
		return err
	}
	s.name = "SIADD"
	if _, err := s.dump.readSortedInts(func(n uint64) error { return s.addItem(&dumpItem{name: strconv.AppendUint(nil, n, 10)}) }); err != nil {
		return err
	}
	return s.flush()
}

func (p *preview) addSortedInts(d *Dump) error {
	return p.enclose("[", "]", func() error {
		_, err := d.readSortedInts(func(n uint64) error { return p.addQuoted(p.separator(), strconv.AppendUint(nil, n, 10)) })
		return err
	})
}
