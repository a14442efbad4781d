package changefeed

import (
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
)

const (
	countDefault = 1000
	countMax     = 10000
	forever      = time.Duration(math.MaxInt64)

	errCount = family.Error("ERR COUNT must be an integer from 1 to 10000")
	errBlock = family.Error("ERR BLOCK must be a number of milliseconds, or 0 for no timeout")
)

// Request holds the arguments of CHANGES READ.
type Request struct {
	Cursor string
	Count  int
	Block  time.Duration // How long to wait for a change. It is 0 without BLOCK.
}

// ParseRequest parses a cursor and the options that follow it. The error is a family.Error.
func ParseRequest(cursor []byte, options [][]byte) (Request, error) {
	request := Request{Count: countDefault}
	if len(options)%2 != 0 {
		return request, family.ErrSyntax
	}
	for i := 0; i < len(options); i += 2 {
		n, ok := datatype.ParseInt(options[i+1])
		switch {
		case wire.IsKeyword(options[i], "count"):
			if !ok || n < 1 || n > countMax {
				return request, errCount
			}
			request.Count = int(n)
		case wire.IsKeyword(options[i], "block"):
			if !ok || n < 0 {
				return request, errBlock
			}
			request.Block = forever
			if n > 0 && n < forever.Milliseconds() {
				request.Block = time.Duration(n) * time.Millisecond
			}
		default:
			return request, family.ErrSyntax
		}
	}
	if len(cursor) != cursorLength {
		return request, errMalformed
	}
	request.Cursor = string(cursor)
	return request, nil
}
