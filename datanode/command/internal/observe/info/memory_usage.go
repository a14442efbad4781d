package info

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
)

// MemoryUsage implements MEMORY USAGE by reading only the key's row. If a collection's members are stored in separate
// rows, that row has their total size. The SAMPLES option is therefore ignored.
func MemoryUsage(c *family.Ctx) {
	for i := 3; i < len(c.Args); i += 2 {
		if !wire.IsKeyword(c.Args[i], "samples") || i+1 == len(c.Args) {
			c.Fail(family.ErrSyntax)
			return
		}
		switch n, ok := datatype.ParseInt(c.Args[i+1]); {
		case !ok:
			c.Fail(family.ErrNotInteger)
			return
		case n < 0:
			c.Fail(family.ErrSyntax)
			return
		}
	}
	row, ok := c.Tx.Get(c.DB, c.Args[2])
	if !ok {
		c.Out.Null()
		return
	}
	c.Out.Int(datatype.DiskBytes(c.Args[2], &row))
}
