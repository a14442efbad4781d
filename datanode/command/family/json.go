package family

import (
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
)

func jsonSpecs() []Spec {
	return []Spec{
		{Name: "json.get", Arity: -2, Flags: flagsRead, Keys: At("1 RO access"), Since: "8.0.0", Summary: "Reads a JSON document.", Run: onData(jsonGet)},
		{Name: "json.set", Arity: 4, Flags: flagsGrow, Keys: At("1 RW update"), Since: "8.0.0", Summary: "Writes a JSON document.", Run: onData(jsonSet)},
	}
}

const errJSONRootOnly = Error("ERR only the root path is supported")

func jsonGet(c *Ctx, w *dataCall) {
	var doc datatype.JSON
	switch err := w.JSON(c.Args[1], &doc); {
	case err != nil:
		c.Fail(err)
	case len(c.Args) > 3 || len(c.Args) == 3 && !is(c.Args[2], "."):
		c.fail(errJSONRootOnly)
	default:
		c.Out.bulkOrNull(doc.Text, doc.Text != nil)
	}
}

func jsonSet(c *Ctx, w *dataCall) {
	if !is(c.Args[2], "$") && !is(c.Args[2], ".") {
		c.fail(errJSONRootOnly)
		return
	}
	c.Tx.Use(jsondoc.CompactMemory * len(c.Args[3]))
	text, err := jsondoc.Compact(nil, c.Args[3])
	if err != nil {
		c.Out.Error(err.Error())
		return
	}
	var doc datatype.JSON
	if err = c.MayStore(store.TypeJSON); err == nil {
		err = w.JSON(c.Args[1], &doc)
	}
	if err != nil {
		c.Fail(err)
		return
	}
	w.UpdateJSON(c.Args[1], &doc, text)
	c.Out.OK()
}
