package functions

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
)

const errFunctionList = family.Error("ERR library name argument was not given")

// ParseListOptions parses the options of FUNCTION LIST. pattern is in lower case, or nil if there is none.
func ParseListOptions(c *family.Ctx) (pattern []byte, code bool, refusal family.Error) {
	for i := 2; i < len(c.Args); i++ {
		switch {
		case !code && wire.IsKeyword(c.Args[i], "withcode"):
			code = true
		case pattern == nil && wire.IsKeyword(c.Args[i], "libraryname"):
			if i++; i == len(c.Args) {
				return nil, false, errFunctionList
			}
			c.Tx.ChargeWorking(6 * len(c.Args[i])) // Two copies are made, and ToLower may turn each invalid byte into three.
			pattern = append([]byte{}, bytes.ToLower(c.Args[i])...)
		default:
			return nil, false, family.Error("ERR Unknown argument " + wire.Printable(c.Args[i], 128))
		}
	}
	return pattern, code, ""
}
