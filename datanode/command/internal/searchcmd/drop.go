package searchcmd

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
)

// An index is dropped together with its documents in one transaction, if they fit. Otherwise the command first deletes documents
// in steps, as DEL would, until the rest fits. After each step the index agrees with the keys, so a command that was interrupted
// can simply be sent again.

const (
	// rowsPerDeletion is the most rows that the deletion of a key writes outside an index: the key, its expiry time, a garbage
	// marker and the marker of a pending update.
	rowsPerDeletion = 4
	// stepKeys is the most documents that one step deletes.
	stepKeys = 2048
	// deleteSteps is the cost of a deletion for a search.Meter.
	deleteSteps = 32
)

func dropIndexCommand(c *call) error {
	_, ix := c.nextIndex()
	return c.drop(ix, c.args.Accept("DD"))
}

func dropCommand(c *call) error {
	_, ix := c.nextIndex()
	return c.drop(ix, !c.args.Accept("KEEPDOCS"))
}

func (c *call) drop(ix *index.Index, withDocuments bool) error {
	c.args.Accept("") // Old versions of redis-py send an empty argument in place of the option.
	switch {
	case ix == nil:
		return errUnknownIndexCapital
	case c.args.More():
		return search.Error("Unknown argument")
	}
	var keys [][]byte
	if withDocuments {
		var areAll bool
		keys, areAll = c.listDocuments(ix)
		if !areAll {
			c.host.Step(func() { c.deleteSome(keys) })
			return nil
		}
	}
	c.db.Drop(ix) // It comes first, so that the deletions don't update this index.
	space := c.keys()
	for _, key := range keys {
		c.meter.Spend(deleteSteps)
		space.DeleteKeyAndNotify(key)
	}
	return c.replyOK(nil)
}

// listDocuments returns the keys of an index. If they are too many for one transaction, it returns only some.
func (c *call) listDocuments(ix *index.Index) (keys [][]byte, areAll bool) {
	reader, rows := c.db.Read(ix), store.Indexes(c.Tx, c.DB)
	allRows, keyBytes := rowsPerDeletion*reader.Stats().Docs, 0
	areAll = true
	for _, record := range reader.Each(0) {
		if !areAll && (len(keys) >= stepKeys || keyBytes > rows.StepBytes()) {
			break
		}
		c.meter.ChargeWorking(len(record.Key))
		keys = append(search.Grow(c.meter, keys, 1), bytes.Clone(record.Key))
		keyBytes += len(record.Key)
		if c.host.MayStep() && !rows.Fits(allRows, allRows*keyBytes/len(keys)) {
			areAll = false
		}
	}
	return keys, areAll
}

// deleteSome deletes at least one of the keys.
func (c *call) deleteSome(keys [][]byte) {
	space, rows := c.keys(), store.Indexes(c.Tx, c.DB)
	for _, key := range keys {
		c.meter.Spend(deleteSteps)
		space.DeleteKeyAndNotify(key)
		store.UpdateIndexes(c.Tx)
		if !rows.FitsStep(0, rows.StepBytes()/4) { // Beyond a full step, index rows would be left to the background job.
			return
		}
	}
}
