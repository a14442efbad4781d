package family

import (
	"errors"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

func bloomSpecs() []Spec {
	reads, writes := At("1 RO access"), At("1 RW access update")
	return []Spec{
		{Name: "bf.add", Arity: 3, Flags: flagsGrow, Keys: writes, Since: "8.0.0", Summary: "Adds an item to a Bloom filter, and creates the filter if it is missing.", Run: onData(bfAddCommand), Unsent: bfAddUnsent, Prepaid: bfAddPrepaid},
		{Name: "bf.card", Arity: 2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the number of items that were added to a Bloom filter.", Run: onData(bfCardCommand)},
		{Name: "bf.debug", Arity: 2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Describes each sub-filter of a Bloom filter.", Run: onData(bfDebugCommand)},
		{Name: "bf.exists", Arity: 3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Tells whether an item may be in a Bloom filter.", Run: onData(bfExistsCommand)},
		{Name: "bf.info", Arity: -2, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the capacity, size and other figures of a Bloom filter.", Run: onData(bfInfoCommand)},
		{Name: "bf.insert", Arity: -4, Flags: flagsGrow, Keys: writes, Since: "8.0.0", Summary: "Adds items to a Bloom filter, and creates a missing filter with the given parameters.", Run: onData(bfInsertCommand), Unsent: bfInsertUnsent, Prepaid: bfInsertPrepaid},
		{Name: "bf.loadchunk", Arity: 4, Flags: flagsGrow, Keys: writes, Since: "8.0.0", Summary: "Restores a part of a Bloom filter that BF.SCANDUMP has returned.", Run: onData(bfLoadChunkCommand), Unsent: bfLoadChunkUnsent, Prepaid: bfLoadChunkPrepaid},
		{Name: "bf.madd", Arity: -3, Flags: flagsGrow, Keys: writes, Since: "8.0.0", Summary: "Adds items to a Bloom filter, and creates the filter if it is missing.", Run: onData(bfMAddCommand), Unsent: bfAddUnsent, Prepaid: bfAddPrepaid},
		{Name: "bf.mexists", Arity: -3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Tells for each item whether it may be in a Bloom filter.", Run: onData(bfMExistsCommand)},
		{Name: "bf.reserve", Arity: -4, Flags: flagsGrowFast, Keys: writes, Since: "8.0.0", Summary: "Creates an empty Bloom filter with an error rate and a capacity.", Run: onData(bfReserveCommand), Unsent: bfReserveUnsent},
		{Name: "bf.scandump", Arity: 3, Flags: flagsReadFast, Keys: reads, Since: "8.0.0", Summary: "Returns the next part of a Bloom filter, for BF.LOADCHUNK.", Run: onData(bfScanDumpCommand)},
	}
}

const errNoFilter = Error("ERR not found")

// openBloom opens the filter at the command's key, or replies with an error if the key has another type or is missing.
func (c *Ctx) openBloom(w *dataCall, b *datatype.Bloom) bool {
	err := b.Open(&w.Space, c.Args[1])
	if err == nil && !b.Exists() {
		err = errNoFilter
	}
	if err != nil {
		c.Fail(err)
	}
	return err == nil
}

// createBloom makes b a new filter at the command's key.
func (c *Ctx) createBloom(w *dataCall, b *datatype.Bloom, o *bloomOptions) error {
	h, err := o.header()
	if err == nil {
		err = c.CheckTypeSupported(store.TypeBloom)
	}
	if err != nil {
		return err
	}
	return b.Create(&w.Space, c.Args[1], h, 0)
}

func bfReserveCommand(c *Ctx, w *dataCall) {
	o, err := parseBFReserve(c.Args)
	var b datatype.Bloom
	if err == nil {
		err = b.Open(&w.Space, c.Args[1])
	}
	switch {
	case err != nil:
	case b.Exists():
		err = Error("ERR item exists")
	default:
		err = c.createBloom(w, &b, &o)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	b.Save()
	c.Out.OK()
}

func bfAddCommand(c *Ctx, w *dataCall)  { bloomAdd(c, w, defaultBloom(c.Args[2:]), false) }
func bfMAddCommand(c *Ctx, w *dataCall) { bloomAdd(c, w, defaultBloom(c.Args[2:]), true) }

func bfInsertCommand(c *Ctx, w *dataCall) {
	o, err := parseBFInsert(c.Args)
	if err != nil {
		c.Fail(err)
		return
	}
	bloomAdd(c, w, o, true)
}

// bloomAdd adds o.items and writes a reply for each, in an array if many is set. As in Redis, an item that can't be
// added gets an error of its own, and the array ends with the first item that finds a non-scaling filter full.
func bloomAdd(c *Ctx, w *dataCall, o bloomOptions, many bool) {
	var b datatype.Bloom
	err := b.Open(&w.Space, c.Args[1])
	switch {
	case err != nil || b.Exists():
	case o.noCreate:
		err = errNoFilter
	default:
		err = c.createBloom(w, &b, &o)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	start, replies := c.Out.Len(), 0
	for _, item := range o.items {
		replies++
		added, err := b.Add(item)
		if err == nil {
			c.Out.Bool(added)
		} else if c.Fail(err); errors.Is(err, datatype.ErrBloomFull) {
			break
		}
	}
	b.Save()
	if many {
		c.Out.insertArray(start, replies)
	}
}

// bloomGrowth returns the bytes that adding o.items to the filter at key may store. A new filter counts with its full
// size.
func bloomGrowth(tx *store.Tx, db int, key []byte, o bloomOptions) int64 {
	row, ok := tx.Get(tx.DB(db), key)
	switch {
	case row.Type == store.TypeBloom && len(o.items) > 0:
		return datatype.BloomGrowth(&row, len(o.items))
	case ok || o.noCreate:
		return 0
	}
	h, err := o.header()
	if err != nil {
		return 0
	}
	return h.MaxStoredBytes(len(o.items))
}

func bfAddUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	return 0, bloomGrowth(tx, db, args[1], defaultBloom(args[2:]))
}

func bfInsertUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	if o, err := parseBFInsert(args); err == nil {
		bytes = bloomGrowth(tx, db, args[1], o)
	}
	return 0, bytes
}

func bfReserveUnsent(tx *store.Tx, db int, args [][]byte) (keys, bytes int64) {
	if o, err := parseBFReserve(args); err == nil {
		bytes = bloomGrowth(tx, db, args[1], o)
	}
	return 0, bytes
}

// bloomHasRoom reports whether the filter at key takes that many items without counting more bytes.
func bloomHasRoom(tx *store.Tx, db int, key []byte, items int) bool {
	row, _ := tx.Get(tx.DB(db), key)
	return row.Type == store.TypeBloom && datatype.BloomGrowth(&row, items) == 0
}

func bfAddPrepaid(tx *store.Tx, db int, args [][]byte) bool {
	return bloomHasRoom(tx, db, args[1], len(args)-2)
}

func bfInsertPrepaid(tx *store.Tx, db int, args [][]byte) bool {
	o, err := parseBFInsert(args)
	return err == nil && bloomHasRoom(tx, db, args[1], len(o.items))
}

func bfMExistsCommand(c *Ctx, w *dataCall) {
	c.Out.Array(len(c.Args) - 2)
	bfExistsCommand(c, w)
}

// bfExistsCommand writes a reply for each item. As in Redis, a key of another type counts as an empty filter.
func bfExistsCommand(c *Ctx, w *dataCall) {
	var b datatype.Bloom
	exists := b.Open(&w.Space, c.Args[1]) == nil && b.Exists()
	for _, item := range c.Args[2:] {
		c.Out.Bool(exists && b.Has(item))
	}
}

func bfCardCommand(c *Ctx, w *dataCall) {
	var b datatype.Bloom
	var items uint64
	err := b.Open(&w.Space, c.Args[1])
	if b.Exists() {
		items = b.Header().ItemCount()
	}
	c.replyInt(int64(items), err)
}
