package family

import (
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
)

// Error is an error whose text is sent to the client unchanged. The text starts with the error code.
type Error string

func (e Error) Error() string { return string(e) }

// These errors are exported because session and server commands use them too.
const (
	ErrSyntax     = Error("ERR syntax error")
	ErrNotInteger = Error("ERR value is not an integer or out of range")
	ErrDBIndex    = Error("ERR DB index is out of range")
	ErrPattern    = Error("LIMIT pattern: it takes too long to match; make it shorter")
	ErrLimitBytes = Error("LIMIT bytes: the namespace may hold no more, nothing was written; delete some or have the limit raised")
	ErrLimitValue = Error("LIMIT value bytes: an argument, or the string that would come of it, is larger than the namespace allows; nothing was written")
	ErrInternal   = Error("ERR internal error, nothing was written")
)

const (
	errIntRange      = Error("ERR value is out of range, value must between -2147483648 and 2147483647")
	errTooLarge      = Error("ERR the write is too large, nothing was written")
	errGone          = Error("ERR the connection has ended, nothing was written")
	errTimeoutFloat  = Error("ERR timeout is not a float or out of range")
	errTimeoutRange  = Error("ERR timeout is out of range")
	errTimeoutMinus  = Error("ERR timeout is negative")
	errNotFloat      = Error("ERR value is not a valid float")
	errCursor        = Error("ERR invalid cursor")
	errNoSuchKey     = Error("ERR no such key")
	errOutOfRange    = Error("ERR value is out of range")
	errNotPositive   = Error("ERR value is out of range, must be positive")
	errCountRange    = Error("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	errOffset        = Error("ERR offset is out of range")
	errHashInteger   = Error("ERR hash value is not an integer")
	errHashFloat     = Error("ERR hash value is not a float")
	errNotFinite     = Error("ERR value is NaN or Infinity")
	errSameObject    = Error("ERR source and destination objects are the same")
	errIndexRange    = Error("ERR index out of range")
	errNumKeys       = Error("ERR numkeys should be greater than 0")
	errCountPositive = Error("ERR count should be greater than 0")
	errLimitNegative = Error("ERR LIMIT can't be negative")
	errDecrOverflow  = Error("ERR decrement would overflow")
	errNoRoomToCopy  = Error("MISCONF the disk is too full for a copy of this value, nothing was written")
	errBusyKey       = Error("BUSYKEY Target key name already exists.")
)

var errLongName = Error(fmt.Sprintf("ERR a name is too long, nothing was written: keys, members, fields, groups and consumers may be at most %d bytes long", datatype.NameMax))

var errJSONWork = Error(fmt.Sprintf("LIMIT JSON work: the command needs too many processing steps, nothing was written; the limit is %d steps plus %d for each "+
	"byte of its arguments and documents, up to %d", jsondoc.StepsBase, jsondoc.StepsPerByte, jsondoc.StepsMax))

// failures maps the errors of package datatype to error replies.
var failures = [...]struct {
	err  error
	text Error
}{
	{datatype.ErrWrongType, "WRONGTYPE Operation against a key holding the wrong kind of value"},
	{datatype.ErrNotInteger, ErrNotInteger},
	{datatype.ErrNotFloat, errNotFloat},
	{datatype.ErrOverflow, "ERR increment or decrement would overflow"},
	{datatype.ErrNaN, "ERR increment would produce NaN or Infinity"},
	{datatype.ErrScoreNaN, "ERR resulting score is not a number (NaN)"},
	{datatype.ErrScoreRange, "ERR min or max is not a float"},
	{datatype.ErrLexRange, "ERR min or max not valid string range item"},
	{datatype.ErrTooLong, "ERR string exceeds maximum allowed size (proto-max-bulk-len)"},
	{datatype.ErrTooLongHere, ErrLimitValue},
	{datatype.ErrNotHLL, "WRONGTYPE Key is not a valid HyperLogLog string value."},
	{datatype.ErrHLLCorrupt, "INVALIDOBJ Corrupted HLL object detected"},
	{datatype.ErrLongName, errLongName},
	{jsondoc.ErrSize, "ERR the JSON document would be too large: its limit is 67108864 bytes"},
	{jsondoc.ErrDepth, "ERR the JSON document would be too deep: its limit is 127 nested arrays and objects"},
	{jsondoc.ErrWork, errJSONWork},
	{datatype.ErrDump, "ERR Bad data format"},
	{datatype.ErrDumpFooter, "ERR DUMP payload version or checksum are wrong"},
	{datatype.ErrMemberTimes, "ERR the set has members with expiry times, which Atoll supports only for hash fields; nothing was written"},
}

// ErrorText returns the error reply for err. An Error is its own reply, and known errors have fixed texts. Any other
// error becomes a generic reply, because its details could reveal something about other tenants.
func ErrorText(err error) string {
	if e, ok := errors.AsType[Error](err); ok {
		return string(e)
	}
	if e, ok := errors.AsType[datatype.BloomError](err); ok {
		return "ERR " + string(e)
	}
	if e, ok := errors.AsType[timeseries.Error](err); ok {
		return "ERR TSDB: " + string(e)
	}
	if refused, ok := errors.AsType[*budget.Error](err); ok {
		return refused.Error()
	}
	if errors.Is(err, store.ErrTooLarge) { // Append the limit, if the error names it.
		_, bound, _ := strings.Cut(err.Error(), store.ErrTooLarge.Error())
		return string(errTooLarge) + bound
	}
	for i := range failures {
		if errors.Is(err, failures[i].err) {
			return string(failures[i].text)
		}
	}
	return string(ErrInternal)
}
