package searchcmd

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

func createCommand(c *call) error {
	if err := c.host.CheckCreate(); err != nil {
		return err
	}
	if c.Database != 0 {
		return search.Error("Cannot create index on db != 0")
	}
	def, err := schema.Parse(c.args.Rest)
	if err != nil {
		return err
	}
	c.authorize(def)
	return c.replyOK(c.db.Create(def))
}

func alterCommand(c *call) error {
	_, ix := c.nextIndex()
	scan := !c.args.Accept("SKIPINITIALSCAN")
	switch {
	case ix == nil:
		return errUnknownIndex
	case !c.args.Accept("SCHEMA"):
		return search.Error("ALTER must be followed by SCHEMA")
	case !c.args.Accept("ADD"):
		return search.Error("Unknown action passed to ALTER SCHEMA")
	}
	def, err := ix.Def.WithFields(c.args.Rest)
	if err != nil {
		return err
	}
	return c.replyOK(c.db.Alter(ix, def, scan))
}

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
		for _, record := range c.db.Read(ix).Each(0) {
			c.meter.ChargeWorking(len(record.Key))
			keys = append(search.Grow(c.meter, keys, 1), bytes.Clone(record.Key))
		}
	}
	c.db.Drop(ix) // It comes first, so that the deletions don't update this index.
	space := datatype.Space{Tx: c.Tx, DB: c.DB, Events: c.Events}
	for _, key := range keys {
		const deleteSteps = 32
		c.meter.Spend(deleteSteps)
		space.DeleteKeyAndNotify(key)
	}
	c.Out.OK()
	return nil
}
