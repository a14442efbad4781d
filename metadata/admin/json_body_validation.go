package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// depthMax limits the nesting of a JSON body. Valid requests nest two levels deep.
const depthMax = 8

var errTooDeep = errors.New("the JSON body is nested too deeply")

// takeBody reads a request's body, up to bytesMax, and restores r.Body for the handler. It rejects input that
// encoding/json would silently alter: invalid UTF-8 (which would change names and secrets), duplicate keys, keys in the
// wrong case, and null (which it treats as an absent key).
func takeBody(w http.ResponseWriter, r *http.Request, bytesMax int64) ([]byte, *problem) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, bytesMax))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, newProblem(adminapi.CodeTooLarge, "the body is larger than %d bytes", bytesMax)
	}
	switch {
	case err != nil:
		return nil, newProblem(adminapi.CodeMalformed, "the request body is incomplete")
	case !utf8.Valid(body) && r.Header.Get("Content-Encoding") != "":
		return nil, newProblem(adminapi.CodeMediaType, "the body has the content encoding %q: send it without a content encoding", r.Header.Get("Content-Encoding"))
	case !utf8.Valid(body):
		return nil, newProblem(adminapi.CodeMalformed, "the body is not valid UTF-8")
	}
	if p := checkType(r.Header, len(body) > 0); p != nil {
		return nil, p
	}
	// JSON syntax errors are left to Huma, which reports their position.
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber() // a number too large for float64 must not abort the check
	err = checkKeys(d, "body", depthMax, true)
	if p, ok := errors.AsType[*problem](err); ok {
		return nil, p
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	return body, nil
}

// checkType rejects a body whose Content-Type is not JSON. Media types are case-insensitive, so it also rewrites the
// header in lower case for Huma.
func checkType(h http.Header, body bool) *problem {
	if !body {
		return nil
	}
	name := h.Get("Content-Type")
	if name == "" {
		return newProblem(adminapi.CodeMediaType, "the body has no content type: send Content-Type: application/json")
	}
	kind, _, err := mime.ParseMediaType(name)
	malformed := err != nil && !errors.Is(err, mime.ErrInvalidMediaParameter) // malformed parameters are ignored
	if malformed || kind != "application/json" && !strings.HasSuffix(kind, "+json") {
		return newProblem(adminapi.CodeMediaType, "the body has the content type %q: send Content-Type: application/json", name)
	}
	h.Set("Content-Type", kind)
	return nil
}

// checkKeys reads one JSON value, and returns a *problem if the value contains:
//   - a duplicate key, or a key that is not in lower case;
//   - a number that is not written as an integer;
//   - a null, unless the argument null is true (a null removes a label or a limit).
//
// Any other error means that the JSON is invalid or nested deeper than depth. Every operation rejects such a body
// anyway.
func checkKeys(d *json.Decoder, location string, depth int, null bool) error {
	t, err := d.Token()
	if err != nil {
		return err
	}
	if t == nil && !null {
		return refuseAt(location, "null is not allowed: omit the key instead")
	}
	if n, ok := t.(json.Number); ok && strings.ContainsAny(n.String(), ".eE") {
		return refuseAt(location, "the value must be an integer, without a fraction or an exponent")
	}
	if t != json.Delim('[') && t != json.Delim('{') {
		return nil
	}
	if depth == 0 {
		return errTooDeep
	}
	seen := map[string]bool{}
	for d.More() {
		at := location
		if t == json.Delim('{') {
			next, err := d.Token()
			key, ok := next.(string)
			if err != nil || !ok {
				return err
			}
			at += "." + key
			if p := checkKey(key, at, seen[key], hasFreeKeys(location)); p != nil {
				return p
			}
			seen[key] = true
		}
		if err := checkKeys(d, at, depth-1, location == "body.labels" || location == "body.limits" || location == "body.default_limits"); err != nil {
			return err
		}
	}
	_, err = d.Token() // the closing bracket
	return err
}

// hasFreeKeys reports whether the caller chooses the keys of an object, so that they needn't be lower-case words.
func hasFreeKeys(location string) bool {
	return location == "body.labels" || location == "body.group_selector" || location == "body.namespace_labels" || location == "body.claims"
}

func checkKey(key, location string, seen, free bool) *problem {
	switch {
	case seen:
		return refuseAt(location, "the key appears twice")
	case !free && strings.ContainsFunc(key, func(r rune) bool { return (r < 'a' || r > 'z') && r != '_' }):
		return refuseAt(location, "the key is unknown: keys are in lower case")
	}
	return nil
}

func refuseAt(location, message string) *problem {
	p := newProblem(adminapi.CodeInvalid, "%s: %s", location, message)
	p.Errors = []adminapi.ProblemField{{Message: message, Location: location}}
	return p
}
