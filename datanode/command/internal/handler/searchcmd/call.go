package searchcmd

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/settings"
	"github.com/atolldb/atoll/internal/access/acl"
)

// Redis spells this error differently from command to command, and clients match each spelling.
const (
	errUnknownIndex        = search.Error("Unknown index name")
	errUnknownIndexCapital = search.Error("Unknown Index name")
)

// call is one execution of a search command.
type call struct {
	*family.Ctx
	host     Host
	meter    *search.Meter
	db       *index.Database
	settings settings.Settings
	args     search.Args // The arguments that haven't been read yet.
}

// onIndexes adapts a search command to family.Spec.Run. The command fails by returning an error or by calling search.Abort, even
// if it has begun its reply.
func onIndexes(run func(*call) error) func(*family.Ctx) {
	return func(ctx *family.Ctx) {
		host := hostOf(ctx)
		c := &call{Ctx: ctx, host: host, meter: host.Meter(), args: search.Args{Rest: ctx.Args[1:]}}
		c.db = index.Open(ctx.Tx, ctx.DB, c.meter)
		c.settings = settings.Load(ctx.Tx)
		if c.Flags&family.FlagWrite == 0 {
			host.SetTimeout(c.settings.Timeout())
		}
		if err := document.Catch(func() error { return run(c) }); err != nil {
			host.Fail(err)
		}
	}
}

// nextName reads the name of an index, alias or field.
func (c *call) nextName(option string) string { return readName(&c.args, option) }

func readName(a *search.Args, option string) string {
	name := a.Bytes(option)
	if len(name) > schema.NameBytesMax {
		search.Abort(search.Errorf("Bad arguments for %s: a name is limited to %d bytes", option, schema.NameBytesMax))
	}
	return string(name)
}

// nextIndex reads a name or alias, and returns that index, or nil if there is none. It aborts unless the client may use the index.
func (c *call) nextIndex() (name string, ix *index.Index) {
	name = c.nextName("index")
	if ix = c.db.Find(name); ix != nil {
		c.authorize(ix.Def)
	}
	return name, ix
}

// indexForQuery is like nextIndex, but aborts if there is no such index.
func (c *call) indexForQuery() *index.Index {
	name, ix := c.nextIndex()
	if ix == nil {
		search.Abort(search.Error("No such index " + name))
	}
	return ix
}

// authorize aborts unless the client may read all keys that an index covers, and in a write command also write them.
func (c *call) authorize(def *schema.Index) { c.authorizePrefixes(def.Prefixes...) }

func (c *call) authorizePrefixes(prefixes ...string) {
	need := acl.Read
	if c.Flags&family.FlagWrite != 0 {
		need = acl.ReadWrite
	}
	if err := c.host.Authorize(prefixes, need); err != nil {
		search.Abort(err)
	}
}

// replyOK replies OK if err is nil, and returns err.
func (c *call) replyOK(err error) error {
	if err == nil {
		c.Out.OK()
	}
	return err
}
