package datatype

import (
	"reflect"
	"testing"

	"github.com/atolldb/atoll/internal/redis/keytype"
)

// TestEveryType in package integration runs the operations.
func TestTypeTableIsComplete(t *testing.T) {
	for kind, info := range keytype.All() {
		for field, operation := range reflect.ValueOf(typeTable[kind]).Fields() {
			needed := field.Name != "browse" || len(info.Columns) > 0
			if field.Name == "relink" {
				needed = kind == keytype.TimeSeries
			}
			if operation.IsNil() == needed {
				t.Errorf("%s: %s is needed: %t, and is set: %t", info.Name, field.Name, needed, !operation.IsNil())
			}
		}
	}
}
