package raftfsm

import (
	"errors"
	"fmt"
)

// ErrUnknownCommand means that a committed command has an id or version that this program does not
// know. A node that skipped it would diverge from the others, so it has to stop.
var ErrUnknownCommand = errors.New("unknown command")

// ErrCorruptCommand means that a committed command can't be decoded.
var ErrCorruptCommand = errors.New("corrupt command")

// ErrCommandTooLarge means that an encoded command exceeds CommandBytesMax.
var ErrCommandTooLarge = errors.New("command too large")

// fieldRevision is the Error.Field of a failed compare-and-set on a record's revision.
const fieldRevision = "expected_revision"

// IsRevisionConflict reports whether the error is a failed compare-and-set: the record is not at the revision that the caller
// expected.
func (e *Error) IsRevisionConflict() bool { return e.Code == CodeConflict && e.Field == fieldRevision }

// Code says why a command was refused.
type Code uint8

// The codes. Their numbers are on the wire and append-only.
const (
	CodeExists       Code = 1 // a namespace of that name exists
	CodeTokenExists  Code = 2 // The token's id or secret is already in use.
	CodeNotFound     Code = 3
	CodeForbidden    Code = 4 // never allowed, such as deleting the default namespace
	CodeInvalid      Code = 5 // A field has an invalid value.
	CodeConflict     Code = 6 // a compare-and-set failed: read again
	CodePrecondition Code = 7 // not allowed in the current state; the message says what to do first
	// CodeRequestReused means that the request id was already used for a different request.
	CodeRequestReused Code = 8
	// CodeUpgradePending means that some nodes run an older release that doesn't support the request.
	CodeUpgradePending Code = 9
	// CodeUnauthorized means that the token that made the request was revoked or has expired.
	CodeUnauthorized Code = 10
)

var codeNames = map[Code]string{
	CodeExists:         "exists",
	CodeTokenExists:    "token_exists",
	CodeNotFound:       "not_found",
	CodeForbidden:      "forbidden",
	CodeInvalid:        "invalid",
	CodeConflict:       "conflict",
	CodePrecondition:   "precondition",
	CodeRequestReused:  "request_reused",
	CodeUpgradePending: "upgrade_pending",
	CodeUnauthorized:   "unauthorized",
}

// String returns the code's name, as used in error messages and the admin API.
func (c Code) String() string {
	if name, ok := codeNames[c]; ok {
		return name
	}
	return fmt.Sprintf("code(%d)", uint8(c))
}

// Error says why the state machine refused a command. A refused command stays in the Raft log, but changes nothing.
type Error struct {
	Code    Code
	Field   string // the field that is wrong, or empty
	Message string // one lower-case line
	// Why a join token was rejected: one of the Refused constants. It is not encoded, so only the local caller of
	// UseInvite.Check sees it.
	Reason string
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Is reports whether target is an *Error of the same code, so that errors.Is(err, &Error{Code: c}) works.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

func (e *Error) encodeOrDecode(f *fields) {
	c := uint64(e.Code)
	f.u64(&c)
	e.Code = Code(c)
	f.str(&e.Field)
	f.str(&e.Message)
}

func refuse(code Code, field, format string, args ...any) *Error {
	return &Error{Code: code, Field: field, Message: fmt.Sprintf(format, args...)}
}
