package searchcmd

import (
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/aggregate"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// A restore or a failover can undo an FT.ALTER while a cursor still uses the added field.
func TestFieldThatLeftTheSchemaIsReadFromTheDocument(t *testing.T) {
	r := &index.Reader{Index: &index.Index{Def: new(schema.Index)}, Meter: new(search.Meter)}
	s := newRowSource(r, &aggregate.Plan{Loads: []aggregate.Load{{Path: keyPath, Form: aggregate.Sortable}}}, 2)
	s.record.Key = []byte("key")
	if got := s.Value(0).Text(); got != "key" {
		t.Errorf("got %q", got)
	}
}
