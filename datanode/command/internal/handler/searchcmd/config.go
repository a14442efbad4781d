package searchcmd

import (
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/internal/feature"
)

func configGetCommand(c *call) error {
	c.args.Accept("GET")
	start, count, resp2 := c.Out.Len(), 0, c.Out.Proto() < 3
	for name, value := range c.settings.Named(c.nextName("option")) {
		if resp2 {
			c.Out.Array(2)
		}
		c.Out.SimpleString(name)
		c.Out.BulkString(value)
		count++
	}
	if resp2 {
		insertHeader(c.Out, start, c.Out.Array, count)
	} else {
		insertHeader(c.Out, start, c.Out.Map, count)
	}
	return nil
}

func configSetCommand(c *call) error {
	c.args.Accept("SET")
	changed := c.settings
	if err := changed.Set(c.nextName("option"), c.nextName("value")); err != nil {
		return err
	}
	if changed == c.settings { // Atoll 0.3 allowed this with any key patterns.
		return c.replyOK(nil)
	}
	if !feature.SearchSettings.EnabledAt(c.Format) {
		return search.NeedsUpgrade("FT.CONFIG SET")
	}
	c.authorizePrefixes("") // The settings apply to the indexes of all keys.
	changed.Save(c.Tx)
	return c.replyOK(nil)
}
