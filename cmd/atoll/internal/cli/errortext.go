package cli

import (
	"cmp"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/access/secrettext"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// errorText formats a command's error as one line. Admin API errors name JSON request fields, which the user has never
// seen, so these are replaced by the corresponding flags. A secret that was typed in the wrong place is hidden.
func errorText(err error, flags *pflag.FlagSet) string {
	text := err.Error()
	if p, ok := errors.AsType[*adminapi.Problem](err); ok && len(p.Errors) > 0 {
		text = strings.Replace(text, p.Error(), problemText(p, flags), 1)
	}
	return strings.ReplaceAll(strings.TrimSpace(secrettext.Hide(rpc.PlainText(text))), "\n", "; ")
}

func problemText(p *adminapi.Problem, flags *pflag.FlagSet) string {
	var parts []string
	for _, e := range p.Errors {
		field := e.Location[strings.LastIndexByte(e.Location, '.')+1:]
		name := fieldName(e.Location, flags)
		message := strings.TrimPrefix(e.Message, e.Location+": ")
		switch located := strings.Contains(p.Detail, e.Location+": "); {
		case field == "":
			parts = append(parts, message)
		case field == adminapi.IfMatch:
			parts = append(parts, e.Message)
		case located && strings.HasPrefix(message, field+" "):
			parts = append(parts, name+strings.TrimPrefix(message, field))
		case located:
			parts = append(parts, name+": "+boundText(message, strings.HasSuffix(field, "_ms")))
		case strings.ContainsAny(field, "_-") && !strings.Contains(e.Location, "limits.") && !strings.Contains(e.Location, "labels."):
			return strings.ReplaceAll(p.Detail, field, name)
		default: // The detail is a plain sentence that names no field.
			return p.Detail
		}
	}
	return strings.Join(parts, "; ")
}

// flagsOfFields maps request fields to the flags that set them, where the names differ.
var flagsOfFields = map[string][]string{
	"place": {"to"}, "keep-last": {"keep"}, "expires-at": {"ttl", "expires"}, "name": {"as"}, "node-id": {"for"}, "request-id": {"idempotency-key"},
}

// fieldName returns the flag that sets an error location such as body.every_ms. If there is no such flag, it returns
// the field's name as a YAML file spells it.
func fieldName(location string, flags *pflag.FlagSet) string {
	_, field, _ := strings.Cut(location, ".")
	field = cmp.Or(field, location)
	field = strings.ToLower(config.Hyphenate(strings.TrimSuffix(strings.TrimPrefix(field, "token."), "_ms")))
	for _, name := range append([]string{field}, flagsOfFields[field]...) {
		if flags.Lookup(name) != nil {
			return "--" + name
		}
	}
	return field
}

// The messages of the API's schema validation.
var (
	schemaBound = regexp.MustCompile(`^expected (number|length) ([<>])= (-?\d+)$`)
	schemaEnum  = regexp.MustCompile(`^expected value to be one of "(.*)"$`)
)

// boundText rewords a message of the schema validation. A bound in milliseconds becomes a duration.
func boundText(message string, milliseconds bool) string {
	if m := schemaEnum.FindStringSubmatch(message); m != nil {
		return "expected one of " + m[1]
	}
	m := schemaBound.FindStringSubmatch(message)
	if m == nil {
		return message
	}
	bound := m[3]
	if n, err := strconv.ParseInt(bound, 10, 64); err == nil && milliseconds {
		bound = units.FormatDuration(time.Duration(n) * time.Millisecond)
	}
	if m[1] == "length" {
		bound += " characters"
	}
	if m[2] == "<" {
		return "expected at most " + bound
	}
	return "expected at least " + bound
}
