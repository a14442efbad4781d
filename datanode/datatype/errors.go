package datatype

import "errors"

// Errors in a value or an argument. The command package maps each of them to a RESP error.
var (
	// ErrWrongType: the key holds a value of another type.
	ErrWrongType = errors.New("key holds another type")
	// ErrNotInteger: not a decimal integer of 64 bits.
	ErrNotInteger = errors.New("not an integer")
	// ErrNotFloat: not a number, or infinite where a finite number is required.
	ErrNotFloat = errors.New("not a float")
	// ErrOverflow: the sum leaves the range of 64 bits.
	ErrOverflow = errors.New("integer overflow")
	// ErrNaN: the sum is not a finite number.
	ErrNaN = errors.New("sum is not a finite number")
	// ErrScoreNaN: the new score is not a number (inf plus -inf).
	ErrScoreNaN = errors.New("score is not a number")
	// ErrScoreRange: a bound of a score range is not a number.
	ErrScoreRange = errors.New("score bound is not a float")
	// ErrLexRange: a bound of a lexical range starts with none of ( [ - +.
	ErrLexRange = errors.New("invalid lexical bound")
	// ErrTooLong: the string would be longer than MaxStringBytes.
	ErrTooLong = errors.New("string exceeds maximum length")
	// ErrTooLongHere: the string would be longer than Space.Longest.
	ErrTooLongHere = errors.New("string exceeds the namespace's value size limit")
	// ErrNotHLL: the string is no HyperLogLog.
	ErrNotHLL = errors.New("not a HyperLogLog")
	// ErrHLLCorrupt: a HyperLogLog has the wrong number of registers.
	ErrHLLCorrupt = errors.New("corrupted HyperLogLog")
	// ErrLongName: a dump has a name longer than NameMax.
	ErrLongName = errors.New("name is too long")
	// ErrDump: a dump is malformed, or has an unsupported type.
	ErrDump = errors.New("bad dump")
	// ErrDumpFooter: a dump's version is unknown, or its checksum wrong.
	ErrDumpFooter = errors.New("the dump's version or checksum is invalid")
	// ErrMemberTimes: a set in a dump has expiring members.
	ErrMemberTimes = errors.New("the set has members with expiry times, which Atoll supports only for hash fields")
	// ErrDumpNoFunction: a FUNCTION DUMP payload contains a record that is not a library.
	ErrDumpNoFunction = errors.New("the dump contains a record that is not a function library")
	// ErrDumpEarly: a FUNCTION DUMP payload has the format of a Redis 7.0 release candidate.
	ErrDumpEarly = errors.New("the function dump has the unsupported format of a Redis 7.0 release candidate")
	// ErrSource: the store that a key is copied from is damaged or unreadable.
	ErrSource = errors.New("the saved copy of the key is unreadable")

	// errCorrupt: a stored value doesn't parse. Commands never return it: check turns it into a store.Damage panic.
	errCorrupt = errors.New("a stored value is damaged")
)
