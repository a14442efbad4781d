package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/access/secrettext"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// statusOf returns the HTTP status for an error code of the API.
func statusOf(code string) int {
	switch code {
	case adminapi.CodeMalformed:
		return http.StatusBadRequest
	case adminapi.CodeInvalid, adminapi.CodeRequestReused:
		return http.StatusUnprocessableEntity
	case adminapi.CodeNotFound:
		return http.StatusNotFound
	case adminapi.CodeExists, adminapi.CodeTokenExists, adminapi.CodeConflict, adminapi.CodePrecondition, adminapi.CodeUpgradePending:
		return http.StatusConflict
	case adminapi.CodeMismatch:
		return http.StatusPreconditionFailed
	case adminapi.CodeForbidden:
		return http.StatusForbidden
	case adminapi.CodeUnauthorized:
		return http.StatusUnauthorized
	case adminapi.CodeWrongHost:
		return http.StatusMisdirectedRequest
	case adminapi.CodeMethod:
		return http.StatusMethodNotAllowed
	case adminapi.CodeMediaType:
		return http.StatusUnsupportedMediaType
	case adminapi.CodeTooLarge:
		return http.StatusRequestEntityTooLarge
	case adminapi.CodeTooMuch:
		return http.StatusTooManyRequests
	case adminapi.CodeNoLeader, adminapi.CodeUnavailable:
		return http.StatusServiceUnavailable
	case adminapi.CodeIndeterminate:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// problem wraps adminapi.Problem, the API's error response, so that a Huma handler can return it.
type problem struct {
	adminapi.Problem
}

func newProblem(code, format string, args ...any) *problem {
	status := statusOf(code)
	return &problem{adminapi.Problem{
		Type: adminapi.ProblemPrefix + code, Status: status, Title: http.StatusText(status),
		Detail: secrettext.Hide(rpc.PlainText(fmt.Sprintf(format, args...))),
	}}
}

func (p *problem) Error() string             { return p.Problem.Error() }
func (p *problem) GetStatus() int            { return p.Status }
func (p *problem) ContentType(string) string { return "application/problem+json" }

// GetHeaders returns the HTTP headers that must accompany the problem's status.
func (p *problem) GetHeaders() http.Header {
	switch p.Status {
	case http.StatusUnauthorized:
		return http.Header{"Www-Authenticate": {`Bearer realm="atoll"`}}
	case http.StatusUnsupportedMediaType:
		return http.Header{"Accept": {"application/json"}}
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return http.Header{"Retry-After": {"1"}}
	}
	return nil
}

// encode writes the problem as a response body.
func (p *problem) encode(w io.Writer) {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	_ = e.Encode(p) // fails only if the client is gone
}

func writeProblem(w http.ResponseWriter, p *problem) {
	w.Header().Set("Content-Type", "application/problem+json")
	maps.Copy(w.Header(), p.GetHeaders())
	w.WriteHeader(p.Status)
	p.encode(w)
}

// refuse writes a problem response from middleware, before the handler runs.
func refuse(ctx huma.Context, p *problem) {
	ctx.SetHeader("Content-Type", "application/problem+json")
	ctx.SetStatus(p.Status)
	p.encode(ctx.BodyWriter())
}

// toProblem converts an error to the problem that the client receives. For the error of a change, use writeErrorToProblem.
func (a *api) toProblem(err error) *problem {
	var own *problem
	var refusal *raftfsm.Error
	var disk *consensus.DiskFaultError
	var fenced *consensus.FencedError
	switch {
	case errors.As(err, &own):
		return own
	case errors.As(err, &refusal):
		return refused(refusal)
	case errors.Is(err, consensus.ErrIndeterminate):
		return newProblem(adminapi.CodeIndeterminate,
			"the change may or may not have been applied: check its result, or retry with the same %s", adminapi.IdempotencyKey)
	case errors.Is(err, consensus.ErrNoRoom):
		return newProblem(adminapi.CodeUnavailable, "the disk of the metadata service is full, so the request was not executed")
	case errors.As(err, &fenced):
		return fencedProblem(fenced)
	case errors.As(err, &disk):
		return newProblem(adminapi.CodeNoLeader, "%v, so the request was not executed", disk)
	case errors.Is(err, consensus.ErrNoLeader):
		return a.noLeaderProblem()
	case errors.Is(err, consensus.ErrTooMuch):
		return newProblem(adminapi.CodeTooMuch, "too many changes are in progress, so the request was not executed: try again later")
	case errors.Is(err, raftfsm.ErrCommandTooLarge):
		return newProblem(adminapi.CodeTooLarge, "the change is larger than %d bytes", raftfsm.CommandBytesMax)
	case errors.Is(err, consensus.ErrLost):
		return newProblem(adminapi.CodeUnavailable, "%v, so the request was not executed: see this node's log", consensus.ErrLost)
	case errors.Is(err, consensus.ErrStopped):
		return newProblem(adminapi.CodeUnavailable, "this metadata node has stopped: send the request to another metadata node")
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return newProblem(adminapi.CodeUnavailable, "the metadata service did not answer in time, so nothing was changed")
	}
	a.Log.Error("admin request", "err", err)
	return newProblem("internal", "internal error: see this node's log")
}

// writeErrorToProblem converts the error of a write request to an error response. An unexpected error is reported as
// indeterminate, because the write may have been committed.
func (a *api) writeErrorToProblem(err error) *problem {
	p := a.toProblem(err)
	if p.Status != http.StatusInternalServerError {
		return p
	}
	return newProblem(adminapi.CodeIndeterminate, "internal error: the change may or may not have happened; see this node's log")
}

func refused(e *raftfsm.Error) *problem {
	if e.IsRevisionConflict() {
		p := newProblem(adminapi.CodeMismatch, "%s: %s", adminapi.IfMatch, e.Message)
		p.Errors = []adminapi.ProblemField{{Message: e.Message, Location: "header." + adminapi.IfMatch}}
		return p
	}
	p := newProblem(e.Code.String(), "%s", e.Message)
	if e.Field != "" {
		p.Errors = []adminapi.ProblemField{{Message: e.Message, Location: locationOf(e)}}
	}
	if e.Code == raftfsm.CodeRequestReused {
		p.Detail = "this " + adminapi.IdempotencyKey + " was already used for a different request, so this one was not executed"
	}
	return p
}

// locationOf returns the location in the request, such as body.name, of the field that the state machine rejected.
func locationOf(e *raftfsm.Error) string {
	switch {
	case e.Field == "request_id":
		return "header." + adminapi.IdempotencyKey
	case e.Code == raftfsm.CodeInvalid, e.Code == raftfsm.CodeExists, e.Code == raftfsm.CodeTokenExists:
		return "body." + e.Field
	}
	return e.Field
}

// invalidAt returns the problem for an invalid parameter at a location such as query.label.
func invalidAt(location, format string, args ...any) *problem {
	p := newProblem(adminapi.CodeInvalid, format, args...)
	p.Detail = location + ": " + p.Detail
	p.Errors = []adminapi.ProblemField{{Message: p.Detail, Location: location}}
	return p
}

func invalid(field, format string, args ...any) *raftfsm.Error {
	return &raftfsm.Error{Code: raftfsm.CodeInvalid, Field: field, Message: fmt.Sprintf(format, args...)}
}

// scientific matches the scientific notation in which Huma prints large numbers.
var scientific = regexp.MustCompile(`[0-9.]+e\+[0-9]+`)

func inDigits(text string) string {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}
	return strconv.FormatFloat(f, 'f', -1, 64)
}

// problemTransformer converts Huma's own errors, such as invalid JSON or an out-of-range parameter, to the API's
// problem format: a type, and a detail that names the field. It drops the offending value, which may be a secret.
func problemTransformer(_ huma.Context, _ string, v any) (any, error) {
	m, ok := v.(*huma.ErrorModel)
	if !ok {
		return v, nil
	}
	p := adminapi.Problem{Type: m.Type, Title: m.Title, Status: m.Status, Detail: m.Detail}
	switch {
	case m.Status == http.StatusBadRequest:
		p.Type = adminapi.ProblemPrefix + adminapi.CodeMalformed
		if m.Detail == "request body is required" {
			p.Detail = "the request body is missing: send a JSON object"
		}
	case m.Status == http.StatusUnsupportedMediaType:
		p.Type = adminapi.ProblemPrefix + adminapi.CodeMediaType
	case m.Status < http.StatusInternalServerError:
		p.Type = adminapi.ProblemPrefix + adminapi.CodeInvalid
	}
	var parts []string
	for _, e := range m.Errors {
		message := scientific.ReplaceAllStringFunc(e.Message, inDigits)
		p.Errors = append(p.Errors, adminapi.ProblemField{Message: message, Location: e.Location})
		parts = append(parts, strings.TrimPrefix(e.Location+": "+message, ": "))
	}
	if len(parts) > 0 {
		p.Detail += ": " + strings.Join(parts, "; ")
	}
	return &p, nil
}
