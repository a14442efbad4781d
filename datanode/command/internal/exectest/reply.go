package exectest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/compare"
)

const (
	Queued    = "+QUEUED\r\n"
	NullArray = "*-1\r\n"
)

const (
	WrongType = "-WRONGTYPE Operation against a key holding the wrong kind of value"
	BadSyntax = "-ERR syntax error"
	WrongArgs = "-ERR wrong number of arguments for "
)

// Frame encodes an array (kind "*") or a push (kind ">") of bulk strings, integers and nulls.
func Frame(kind string, parts ...any) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s%d\r\n", kind, len(parts))
	for _, p := range parts {
		switch p := p.(type) {
		case string:
			fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(p), p)
		case int:
			fmt.Fprintf(&b, ":%d\r\n", p)
		case nil: // a null, in the protocol that kind implies
			b.WriteString(map[string]string{"*": "$-1\r\n", ">": "_\r\n"}[kind])
		}
	}
	return b.String()
}

// BulkOf returns the content of a bulk reply.
func BulkOf(reply string) string {
	_, rest, _ := strings.Cut(reply, "\r\n")
	return strings.TrimSuffix(rest, "\r\n")
}

// Bulks returns the elements of an array of bulk strings without line breaks, sorted.
func Bulks(resp string) (list []string) {
	parts := strings.Split(strings.TrimSuffix(resp, "\r\n"), "\r\n")
	for i := 2; i < len(parts); i += 2 {
		list = append(list, parts[i])
	}
	slices.Sort(list)
	return list
}

func EqualValues(a, b compare.Value) bool { return a.String() == b.String() }

// SampleRows returns the RESP2 of pairs of a timestamp and a value.
func SampleRows(pairs ...any) string {
	return fmt.Sprintf("*%d\r\n", len(pairs)/2) + fmt.Sprintf(strings.Repeat("*2\r\n:%v\r\n+%v\r\n", len(pairs)/2), pairs...)
}
