package datatype

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// operations is what the code that handles keys of any type needs from one type. No field may be nil, except browse for
// a type that is shown as text, and relink for one that refers to no other keys.
// Package keytype has the rest of a type's row: its names, format version, layout and RDB form.
//
// Rows are passed by value, because a pointer would escape to the heap in every indirect call.
type operations struct {
	check    func(row store.Row) error  // See CheckRow.
	encoding func(row store.Row) string // See Encoding.
	items    func(row store.Row) int64  // See Items.
	// browse yields the items of the value that follow a position. See Space.Browse.
	browse func(s Space, key, after []byte, visit func(Item) bool) (valid bool)

	// copy writes any sub rows of a copy of a spread value, and returns the key row to store for it.
	copy        func(s Space, from []byte, row store.Row, db store.DB, to []byte) store.Row
	copyPadding func(row store.Row, to []byte) int64 // See CopyPadding. The value is spread.
	// relink adapts the references between other keys and a value that was just copied to the key to, and returns its key row.
	relink func(s Space, from, to []byte, row store.Row, reason copyReason) store.Row

	// dump writes the RDB type byte and the value of an existing key, for DUMP. export does so for an RDB file, which
	// Redis must be able to load.
	dump, export func(w *dumpWriter, s Space, key []byte)

	restore    func(s Space, key []byte, d *Dump, expireMS int64) error // See Space.Restore.
	size       func(d *Dump) int64                                      // See Dump.StoredBytes.
	needsSplit func(d *Dump) bool                                       // See Dump.NeedsSplit.
	split      func(s *splitter) error                                  // See Dump.Split.
	preview    func(p *preview, d *Dump) error                          // See Dump.Preview.
}

var typeTable = [keytype.End]operations{
	keytype.String: {
		check: checkNothing, encoding: stringEncoding, items: noItems,
		copy: Space.copyByteArray, copyPadding: stringPadding,
		dump: (*dumpWriter).writeStringValue, export: (*dumpWriter).writeStringInParts,
		restore: restoreItems((*Dump).restoreString), size: (*Dump).totalItemBytes,
		needsSplit: (*Dump).isStringLarge, split: (*splitter).splitString, preview: (*preview).addString,
	},
	keytype.Hash: {
		check: checkHash, encoding: hashEncoding, items: collectionItems, browse: Space.browseHash,
		copy: Space.copyCollection, copyPadding: noPadding,
		dump: (*dumpWriter).writeHash, export: (*dumpWriter).writeHash,
		restore: restoreItems((*Dump).restoreHash), size: (*Dump).totalItemBytes,
		needsSplit: (*Dump).isBodyLarge, split: splitItems("HSET"), preview: (*preview).addPairs,
	},
	keytype.ZSet: {
		check: checkScores, encoding: spreadEncoding("skiplist"), items: collectionItems, browse: Space.browseZSet,
		copy: Space.copyCollection, copyPadding: noPadding,
		dump: (*dumpWriter).writeZSet, export: (*dumpWriter).writeZSet,
		restore: restoreItems((*Dump).restoreZSet), size: (*Dump).totalItemBytes,
		needsSplit: (*Dump).isBodyLarge, split: splitItems("ZADD"), preview: (*preview).addPairs,
	},
	keytype.List: {
		check: checkItems, encoding: spreadEncoding("quicklist"), items: collectionItems, browse: Space.browseList,
		copy: Space.copyCollection, copyPadding: noPadding,
		dump: (*dumpWriter).writeList, export: (*dumpWriter).writeList,
		restore: restoreItems((*Dump).restoreList), size: (*Dump).totalItemBytes,
		needsSplit: (*Dump).isBodyLarge, split: splitItems("RPUSH"), preview: (*preview).addElements,
	},
	keytype.Set: {
		check: checkItems, encoding: setEncoding, items: collectionItems, browse: Space.browseSet,
		copy: Space.copyCollection, copyPadding: noPadding,
		dump: (*dumpWriter).writeSet, export: (*dumpWriter).writeSet,
		restore: restoreItems((*Dump).restoreSet), size: (*Dump).totalItemBytes,
		needsSplit: (*Dump).isBodyLarge, split: splitItems("SADD"), preview: (*preview).addElements,
	},
	keytype.Stream: {
		check: checkStream, encoding: spreadEncoding("stream"), items: collectionItems, browse: Space.browseStream,
		copy: Space.copyRows, copyPadding: noPadding,
		dump: (*dumpWriter).writeStreamWithActiveTimes, export: (*dumpWriter).writeStream,
		restore: restoreItems((*Dump).restoreStream), size: (*Dump).totalItemBytes,
		needsSplit: (*Dump).isBodyLarge, split: (*splitter).splitStream, preview: (*preview).addStream,
	},
	keytype.JSON: {
		check: checkJSON, encoding: moduleEncoding, items: noItems,
		copy: Space.copyByteArray, copyPadding: noPadding,
		dump: (*dumpWriter).writeJSON, export: (*dumpWriter).writeJSON,
		restore: restoreModule(Space.prepareJSONRestore), size: (*Dump).jsonStoredBytes,
		needsSplit: (*Dump).isBodyLarge, split: (*splitter).sendJSON, preview: (*preview).addJSON,
	},
	keytype.Bloom: {
		check: checkBloom, encoding: moduleEncoding, items: bloomItems, browse: Space.browseBloom,
		copy: Space.copyBloom, copyPadding: bloomCopyPadding,
		dump: (*dumpWriter).writeStoredBloom, export: (*dumpWriter).writeStoredBloom,
		restore: restoreModule(Space.prepareBloomRestore), size: (*Dump).bloomStoredBytes,
		needsSplit: (*Dump).isBloomLarge, split: (*splitter).splitBloom, preview: (*preview).addBloom,
	},
	keytype.TimeSeries: timeSeriesOperations(),
	keytype.TDigest:    tdigestOperations(),
	keytype.SortedInt:  sortedIntOperations(),
}

// checkType returns an error unless this program knows the type of a stored row.
func checkType(t store.Type) error {
	if t == keytype.None || t >= keytype.End {
		return fmt.Errorf("%w: the value has the unknown type %d", errCorrupt, t)
	}
	return nil
}

// operationsOf returns a type's row of typeTable. It panics with a store.Damage if the type is unknown.
func operationsOf(t store.Type) *operations {
	check(checkType(t))
	return &typeTable[t]
}
