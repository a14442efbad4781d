package searchcmd

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/internal/search"
)

const (
	pageRowsDefault = 1000
	cursorIdleMax   = 5 * time.Minute
)

// parseCursor reads the options of WITHCURSOR.
func parseCursor(a *search.Args) *cursor {
	cur := &cursor{idleMax: cursorIdleMax, pending: progress{pageRows: pageRowsDefault}}
	for {
		switch {
		case a.Accept("COUNT"):
			cur.pending.pageRows = a.Int("COUNT", 1, math.MaxInt)
		case a.Accept("MAXIDLE"):
			// redis-py sends a fraction, such as 1500.0.
			milliseconds := max(1, min(a.Float("MAXIDLE"), float64(cursorIdleMax.Milliseconds())))
			cur.idleMax = time.Duration(milliseconds) * time.Millisecond
		default:
			return cur
		}
	}
}

// replyFirstPage opens the cursor only if rows are left after its first page.
func (c *call) replyFirstPage(cur *cursor, source *rowSource) error {
	c.Out.Array(2)
	cur.pending.Position = source.writePage(c.Out, cur.result, cur.pending.Position, cur.pending.pageRows)
	if !cur.pending.Done && !c.Out.Overflowed() {
		if err := c.host.Journal().open(c.host.Namespace(), cur); err != nil {
			return err
		}
	}
	c.Out.Int(cur.id)
	return nil
}

func cursorReadCommand(c *call) error {
	id, cur := c.nextCursor()
	if cur == nil {
		return search.Errorf("Cursor not found, id: %d", id)
	}
	next := cur.pending
	if c.args.Accept("COUNT") {
		next.pageRows = cmp.Or(c.args.Int("COUNT", 0, math.MaxInt), next.pageRows)
	}
	if c.args.More() {
		return search.Errorf("Unknown argument `%.100s`", c.args.Rest[0])
	}
	ix := c.db.Find(cur.def.Name)
	if ix == nil || ix.ID != cur.indexID || !slices.Equal(ix.Def.Prefixes, cur.def.Prefixes) { // A restore may reuse an ID.
		cur.pending.Done = true
		return search.Error("The index was dropped while the cursor was idle")
	}
	if cur.timeout != nil {
		c.host.SetTimeout(*cur.timeout)
	}

	c.Out.Array(2)
	source := newRowSource(c.db.Read(ix), cur.result.Plan, cur.dialect)
	if next.Position = source.writePage(c.Out, cur.result, next.Position, next.pageRows); next.Done {
		id = 0
	}
	if c.Out.Int(id); !c.Out.Overflowed() {
		cur.pending = next
	}
	return nil
}

func cursorDelCommand(c *call) error {
	_, cur := c.nextCursor()
	if cur == nil {
		return search.Error("Cursor does not exist")
	}
	cur.pending.Done = true
	return c.replyOK(nil)
}

// nextCursor reads the arguments of FT.CURSOR up to the id, and claims that cursor for the batch. It returns nil if there is none,
// and aborts unless the client may use it. Like Redis, it ignores the index's name, which may be an alias that has since moved.
func (c *call) nextCursor() (int64, *cursor) {
	c.args.Rest = c.args.Rest[2:]
	id, err := strconv.ParseInt(c.nextName("cursor"), 10, 64)
	if err != nil {
		search.Abort(search.Error("Bad cursor ID"))
	}
	cur := c.host.Namespace().find(id)
	if cur == nil {
		return id, nil
	}
	if c.authorize(&cur.def); !c.host.Journal().claim(cur) {
		return id, nil
	}
	return id, cur
}
