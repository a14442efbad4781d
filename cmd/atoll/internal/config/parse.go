package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/admin/clienturl"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/ident"
)

// Parse validates a raw value and converts it to the key's type. A value from the file may be a number, a boolean or a
// list.
func (k Key) Parse(raw any) (any, error) {
	switch k.Kind {
	case kindIssuers:
		return parseIssuers(raw)
	case kindAddrs:
		return parseList(raw, checkAddr)
	case kindNames:
		list, err := parseList(raw, checkName)
		if err == nil && len(list) == 0 && !k.optional {
			err = errors.New("it is empty")
		}
		return list, err
	}
	switch raw.(type) {
	case string, bool, int, int64, uint64, float64:
	case nil:
		return nil, fmt.Errorf(`it has no value: expected a %s; an empty value is written as ""`, k.Kind)
	default:
		return nil, fmt.Errorf("expected a %s", k.Kind)
	}
	s := fmt.Sprint(raw)
	if f, ok := raw.(float64); ok && (k.Kind == kindInt || k.Kind == kindSize) { // Template engines write large numbers as 1e+06.
		s = strconv.FormatFloat(f, 'f', -1, 64)
	}
	switch k.Kind {
	case kindText:
		if s == "" && k.Default != "" {
			return nil, errors.New("it is empty")
		}
	case kindEnum:
		if !slices.Contains(k.Choices, s) {
			return nil, fmt.Errorf("%q is not one of %s", s, strings.Join(k.Choices, ", "))
		}
	case kindAddr:
		if s == "" && k.optional {
			return s, nil
		}
		return s, checkAddr(s)
	case kindURL:
		return s, checkURL(s)
	case kindRedisURL:
		return parseRedisURL(s)
	case kindID:
		if err := ident.Check(s); s != "" && err != nil {
			return nil, fmt.Errorf("%q %w", s, err)
		}
	case kindBool:
		b, err := strconv.ParseBool(s)
		if err != nil {
			return nil, fmt.Errorf("%q is neither true nor false", s)
		}
		return b, nil
	case kindDuration:
		return bounded(k, s, units.ParseDuration)
	case kindMode:
		if _, ok := raw.(string); !ok { // YAML has parsed an unquoted 0700 as the number 448.
			return nil, errors.New("expected an octal number in quotes")
		}
		return bounded(k, s, parseMode)
	case kindInt:
		return bounded(k, s, units.ParseCount)
	case kindSize:
		return bounded(k, s, units.ParseSize)
	}
	return s, nil
}

func checkAddr(s string) error {
	if _, port, err := net.SplitHostPort(s); err != nil || port == "" || strings.Contains(s, "@") {
		return fmt.Errorf("%q is not host:port", adminapi.ShownAddr(s))
	}
	return nil
}

// basePath matches a path that needs no escaping in a link or a cookie, and has no empty or dot segments.
var basePath = regexp.MustCompile(`^(/[\w~-][\w.~-]*)*/?$`)

// checkURL accepts an empty string, and a URL below which pages can be published.
func checkURL(s string) error {
	if s == "" {
		return nil
	}
	u, err := url.Parse(s)
	shown := adminapi.ShownAddr(s)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return fmt.Errorf("%q is not an http or https URL with a host, such as https://ops.example.com/atoll/", shown)
	case u.User != nil || strings.ContainsAny(s, "?#"):
		return fmt.Errorf("%q must not have a user, a query or a fragment", shown)
	case !basePath.MatchString(u.EscapedPath()):
		return fmt.Errorf("%q has an invalid path: its segments may contain only letters, digits, '-', '_', '~' and '.', and can't be empty or start with '.'", shown)
	}
	if _, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && err != nil {
		return fmt.Errorf("%q has a port above 65535", shown)
	}
	return nil
}

// parseRedisURL accepts an empty string, and adds the default port to a URL that has none.
func parseRedisURL(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	address, err := clienturl.Parse(s)
	return address.String(), err
}

// checkName accepts only names that can appear in a space-separated message.
func checkName(s string) error {
	if len(s) > 128 || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("%q is not a valid name: expected 1 to 128 ASCII characters without spaces", s)
	}
	return nil
}

func parseList(raw any, check func(string) error) ([]string, error) {
	var list []string
	switch raw := raw.(type) {
	case string:
		list = strings.Split(raw, ",")
	case []any:
		for _, e := range raw {
			list = append(list, fmt.Sprint(e))
		}
	default:
		return nil, errors.New("expected a list")
	}
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	list = slices.DeleteFunc(list, func(s string) bool { return s == "" })
	for _, s := range list {
		if err := check(s); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func parseMode(s string) (int64, error) {
	mode, err := strconv.ParseInt(s, 8, 64)
	if err != nil {
		return 0, fmt.Errorf("%q is not a %s", s, kindMode)
	}
	return mode, nil
}

func bounded[T int64 | time.Duration](k Key, s string, parse func(string) (T, error)) (T, error) {
	v, err := parse(s)
	if err != nil {
		return 0, err
	}
	if least, most := boundsOf(k, parse); v < least || v > most {
		return 0, fmt.Errorf("%s is out of bounds: expected %s", s, k.FormatBounds())
	}
	return v, nil
}

// boundsOf parses the minimum and the maximum of a key.
func boundsOf[T int64 | time.Duration](k Key, parse func(string) (T, error)) (least, most T) {
	var err error
	least, most = math.MinInt64, math.MaxInt64
	if k.Min != "" {
		least, err = parse(k.Min)
	}
	if err == nil && k.max != "" {
		most, err = parse(k.max)
	}
	if err != nil {
		panic(fmt.Sprintf("bounds of config key %s: %v", k.Name, err))
	}
	return least, most
}
