package searchcmd

import (
	"github.com/atolldb/atoll/datanode/internal/search"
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
	def.SetFormat(c.Format)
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
