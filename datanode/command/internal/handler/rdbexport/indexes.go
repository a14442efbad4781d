package rdbexport

import (
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/exchange"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/settings"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// writeIndexes writes the definitions of the search indexes twice: exactly for Atoll, and in RediSearch's record for Redis. Without
// indexes it writes nothing, because a server that lacks the module refuses even an empty record.
func (e *Export) writeIndexes(w *rdb.Writer) {
	var forRedis []*exchange.Index
	dialect := settings.Load(e.Snapshot).Dialect
	for db := range store.Databases {
		for _, stored := range index.Open(e.Snapshot, e.Snapshot.DB(db), new(search.Meter)).Indexes() {
			x := &exchange.Index{Index: new(*stored.Def), DB: db, Aliases: stored.Aliases}
			x.InheritDialect(dialect)
			w.Aux(rdb.AuxIndex, string(exchange.EncodeAux(x)))
			if x.FitsModule() {
				forRedis = append(forRedis, x)
			} else {
				w.Aux(rdb.AuxAtollOnlyIndex, x.Name)
			}
		}
	}
	if len(forRedis) > 0 {
		version, items := exchange.EncodeModule(forRedis)
		w.ModuleAux(rdb.ModuleSearch, version, items)
	}
}
