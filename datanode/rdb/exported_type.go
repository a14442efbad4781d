package rdb

import (
	"strings"

	"github.com/atolldb/atoll/internal/redis/keytype"
)

// auxTypePrefix and a type's name make the name of an AUX field, whose value is the name of the next key.
const auxTypePrefix = "atoll-type-"

// MarkType precedes a key that is exported as another type, because Redis doesn't have t. It writes an AUX field, which other
// servers ignore. For the types of Redis and its modules, it writes nothing.
func (w *Writer) MarkType(key []byte, t keytype.Type) {
	if m := t.Info().Module; m != nil && m.Name == "" {
		w.Aux(auxTypePrefix+t.Name(), string(key))
	}
}

// MarkedType returns the type that MarkType has recorded for the key in rec.Value, or keytype.None for any other record.
func (rec *Record) MarkedType() keytype.Type {
	if rec.Kind != Aux || !strings.HasPrefix(string(rec.Name), auxTypePrefix) {
		return keytype.None
	}
	return keytype.Named(string(rec.Name[len(auxTypePrefix):]))
}
