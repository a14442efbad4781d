// Package compare checks a server's replies in tests. It provides RESP values, connections, transcript files, and a
// real redis-server to compare with.
package compare

import (
	"bufio"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// Value is one RESP value. Kind is its type byte. The null values of RESP2 have Kind '_' too.
type Value struct {
	Kind byte
	Text string  // The contents of a value that isn't an aggregate.
	List []Value // The elements of an aggregate. A map's keys and values alternate.
}

// Read reads one value.
func Read(r *bufio.Reader) (Value, error) {
	unlimited := respclient.Limits{BulkBytes: math.MaxInt, Items: math.MaxInt, Depth: math.MaxInt}
	return respclient.Read(r, unlimited, func(kind byte, text []byte, items []Value) (Value, error) {
		return Value{kind, string(text), items}, nil
	})
}

// String renders a value on one or more lines, so that every difference in RESP shows.
func (v Value) String() string {
	var b strings.Builder
	v.render(&b, "")
	return strings.TrimSuffix(b.String(), "\n")
}

func (v Value) render(b *strings.Builder, indent string) {
	switch v.Kind {
	case '$':
		fmt.Fprintf(b, "%q\n", v.Text)
	case '+':
		fmt.Fprintf(b, "%s\n", v.Text)
	case '-':
		fmt.Fprintf(b, "(error) %s\n", v.Text)
	case ':':
		fmt.Fprintf(b, "(integer) %s\n", v.Text)
	case ',':
		fmt.Fprintf(b, "(double) %s\n", v.Text)
	case '_':
		b.WriteString("(nil)\n")
	case '*', '~', '%', '>':
		name := map[byte]string{'*': "array", '~': "set", '%': "map", '>': "push"}[v.Kind]
		fmt.Fprintf(b, "%s of %d\n", name, len(v.List))
		for _, e := range v.List {
			b.WriteString(indent + "  ")
			e.render(b, indent+"  ")
		}
	default:
		fmt.Fprintf(b, "%c%q\n", v.Kind, v.Text)
	}
}

// Sorted returns v with its elements sorted. The elements are moved in chunks of group elements, so that with a group
// of 2 a field stays next to its value.
func (v Value) Sorted(group int) Value {
	if len(v.List)%group != 0 {
		return v
	}
	chunks := slices.Collect(slices.Chunk(v.List, group))
	slices.SortFunc(chunks, func(a, b []Value) int {
		return strings.Compare(Value{Kind: '*', List: a}.String(), Value{Kind: '*', List: b}.String())
	})
	v.List = slices.Concat(chunks...)
	return v
}
