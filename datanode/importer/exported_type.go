package importer

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// exportedType gives sorted integers their type back, which an export of Atoll has written as sets. See rdb.Writer.MarkType.
type exportedType struct {
	marked bool // The previous record says that key has sorted integers.
	key    string
}

// restore must see every record of a file, and may change it. A marked set that can't be converted is reported.
func (e *exportedType) restore(rec *rdb.Record, t *Target) {
	if e.marked && rec.Kind == rdb.Key && rec.Form == rdb.TypeSet && string(rec.Name) == e.key {
		if body, ok := datatype.SortedIntsOfSet(rec.Value); ok && t.Stores(keytype.SortedInt) {
			rec.Form, rec.Value = rdb.TypeModule, body
		} else {
			rec.Changed = "sorted integers as set"
		}
	}
	if e.marked = rec.MarkedType() == keytype.SortedInt; e.marked {
		e.key = string(rec.Value)
	}
}
