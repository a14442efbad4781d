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

// Steps is the progress of a drop that takes several transactions. Only the first command of a batch keeps it between them.
type Steps struct {
	Deleted int // The keys whose deletion may have been committed.

	indexID    uint64 // 0 before the first step.
	deletedMax int    // Bounds the command if clients keep adding documents.
}

// indexToDrop is like nextIndex. Once a step has deleted keys, it returns that step's index, whatever the name stands for now.
func (c *call) indexToDrop() *index.Index {
	steps := c.host.Steps()
	if steps == nil || steps.Deleted == 0 {
		_, ix := c.nextIndex()
		return ix
	}
	c.nextName("index")
	for _, ix := range c.db.Indexes() {
		if ix.ID == steps.indexID {
			c.authorize(ix.Def)
			return ix
		}
	}
	return nil
}

func dropIndexCommand(c *call) error {
	ix := c.indexToDrop()
	return c.drop(ix, c.args.Accept("DD"))
}

func dropCommand(c *call) error {
	ix := c.indexToDrop()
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
			return c.step(ix, keys)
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
		if c.host.Steps() != nil && !rows.Fits(allRows, allRows*keyBytes/len(keys)) {
			areAll = false
		}
	}
	return keys, areAll
}

// step deletes some of the keys, and leaves the rest to the next call of the command.
func (c *call) step(ix *index.Index, keys [][]byte) error {
	switch steps := c.host.Steps(); {
	case steps.indexID != ix.ID: // The first step deletes nothing, because its command may not be the first of its batch.
		*steps = Steps{indexID: ix.ID, deletedMax: 2 * c.db.Read(ix).Stats().Docs}
	case steps.Deleted > steps.deletedMax:
		return search.Error("clients add documents as fast as they are deleted")
	default:
		steps.Deleted += c.deleteSome(keys)
	}
	c.host.EndStep()
	return nil
}

// deleteSome deletes at least one of the keys, and returns their number.
func (c *call) deleteSome(keys [][]byte) int {
	space, rows := c.keys(), store.Indexes(c.Tx, c.DB)
	for i, key := range keys {
		c.meter.Spend(deleteSteps)
		space.DeleteKeyAndNotify(key)
		store.UpdateIndexes(c.Tx)
		if !rows.FitsStep(0, rows.StepBytes()/4) { // Beyond a full step, index rows would be left to the background job.
			return i + 1
		}
	}
	return len(keys)
}
