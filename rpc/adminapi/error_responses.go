package adminapi

import (
	"errors"
	"fmt"
	"strings"
)

// ProblemPrefix is the prefix of Problem.Type in all of Atoll's error responses. The error code follows the prefix.
const ProblemPrefix = "urn:atoll:problem:"

// The problem codes. When the metadata state machine rejects a command, the code is that of its error: exists,
// token_exists, not_found, forbidden, invalid, conflict, precondition, request_reused or upgrade_pending.
const (
	CodeMalformed    = "malformed" // the request can't be read
	CodeInvalid      = "invalid"
	CodeNotFound     = "not_found"
	CodeExists       = "exists"
	CodeTokenExists  = "token_exists"
	CodeForbidden    = "forbidden"
	CodeConflict     = "conflict"
	CodePrecondition = "precondition"
	// CodeMismatch means that the record is not at the revision given in If-Match. Nothing was changed; read the record
	// again.
	CodeMismatch = "mismatch"
	// CodeRequestReused means that the Idempotency-Key was already used for a different request. Nothing was changed.
	CodeRequestReused = "request_reused"
	// CodeUpgradePending means that the nodes named in the detail are down, or run a release that doesn't support the
	// request. Nothing was changed.
	CodeUpgradePending = "upgrade_pending"
	CodeUnauthorized   = "unauthorized"
	CodeWrongHost      = "wrong_host"
	CodeNoLeader       = "no_leader"   // Nothing was changed.
	CodeTooMuch        = "too_much"    // Nothing was changed; try again later.
	CodeMediaType      = "media_type"  // The Content-Type is not JSON.
	CodeMethod         = "method"      // the path doesn't take this method
	CodeTooLarge       = "too_large"   // Nothing was changed.
	CodeUnavailable    = "unavailable" // Nothing was changed.
	// CodeIndeterminate means that the change may or may not have been applied. A retry with the same Idempotency-Key
	// is safe. RunCommand and DeleteKeys take no key: check their outcome before a retry.
	CodeIndeterminate = "indeterminate"
)

// Problem is an error response in the format of RFC 9457. It implements error.
type Problem struct {
	Type   string         `json:"type,omitempty"`
	Title  string         `json:"title,omitempty"`
	Status int            `json:"status,omitempty"`
	Detail string         `json:"detail,omitempty"`
	Errors []ProblemField `json:"errors,omitempty"`
}

// ProblemField says what is wrong with one field of the request.
type ProblemField struct {
	Message  string `json:"message,omitempty"`
	Location string `json:"location,omitempty"` // such as body.name
}

// Code returns the problem's code, or an empty string if the response did not come from Atoll.
func (p *Problem) Code() string {
	code, ok := strings.CutPrefix(p.Type, ProblemPrefix)
	if !ok {
		return ""
	}
	return code
}

// Error returns the detail, or the title where there is none.
func (p *Problem) Error() string {
	switch {
	case p.Detail != "":
		return p.Detail
	case p.Title != "":
		return fmt.Sprintf("%s (HTTP status %d)", strings.ToLower(p.Title), p.Status)
	}
	return fmt.Sprintf("HTTP status %d", p.Status)
}

// ErrMaybe matches the errors after which it is unknown whether the change was applied. A retry with the same
// Idempotency-Key is safe. RunCommand and DeleteKeys take no key: check their outcome before a retry.
var ErrMaybe = errors.New("the change may or may not have been made")

// Is supports errors.Is. A problem matches any *Problem of the same type, and matches ErrMaybe if its code is
// CodeIndeterminate.
func (p *Problem) Is(target error) bool {
	if target == ErrMaybe {
		return p.Code() == CodeIndeterminate
	}
	t, ok := target.(*Problem)
	return ok && t.Type == p.Type
}
