package prompt

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// Limits of a reply, so that a server can't exhaust this process's memory or stack.
const (
	bulkBytesMax = 512 << 20
	depthMax     = 64
)

// reply is one value of RESP2 or RESP3.
type reply struct {
	kind  byte    // its first byte on the wire; '_' is every form of null
	text  string  // the value of a scalar
	items []reply // the elements of an aggregate; a map's keys and values alternate
}

// readReply reads one whole reply.
func readReply(r *bufio.Reader) (reply, error) {
	limits := respclient.Limits{BulkBytes: bulkBytesMax, Items: bulkBytesMax, Depth: depthMax}
	return respclient.Read(r, limits, func(kind byte, text []byte, items []reply) (reply, error) {
		if kind == '=' && len(text) >= 4 { // A verbatim string begins with its format, such as "txt:".
			text = text[4:]
		}
		return reply{kind: kind, text: string(text), items: items}, nil
	})
}

// isError reports whether the server answered an error.
func (v *reply) isError() bool { return v.kind == '-' || v.kind == '!' }

// formatRaw formats the reply as redis-cli does for a pipe: strings unquoted, and one element per line.
func (v *reply) formatRaw(b *strings.Builder) {
	if v.items == nil {
		b.WriteString(v.text + "\n")
		return
	}
	for i := range v.items {
		v.items[i].formatRaw(b)
	}
}

// formatPretty formats the reply as redis-cli does on a terminal. Lines after the first are indented.
func (v *reply) formatPretty(b *strings.Builder, indent string) {
	switch v.kind {
	case '_':
		b.WriteString("(nil)\n")
	case '-', '!':
		b.WriteString("(error) " + v.text + "\n")
	case ':':
		b.WriteString("(integer) " + v.text + "\n")
	case ',':
		b.WriteString("(double) " + v.text + "\n")
	case '#':
		b.WriteString(map[string]string{"t": "(true)", "f": "(false)"}[v.text] + "\n")
	case '$':
		b.WriteString(quote(v.text) + "\n")
	case '*', '~', '>':
		v.prettyItems(b, indent)
	case '%':
		v.prettyPairs(b, indent)
	default:
		b.WriteString(strings.TrimSuffix(v.text, "\n") + "\n")
	}
}

func (v *reply) prettyItems(b *strings.Builder, indent string) {
	if len(v.items) == 0 {
		b.WriteString(map[byte]string{'*': "(empty array)\n", '~': "(empty set)\n", '>': "(empty push)\n"}[v.kind])
		return
	}
	width := len(strconv.Itoa(len(v.items)))
	for i := range v.items {
		if i > 0 {
			b.WriteString(indent)
		}
		head := fmt.Sprintf("%*d%c ", width, i+1, map[byte]byte{'*': ')', '~': '~', '>': '>'}[v.kind])
		b.WriteString(head)
		v.items[i].formatPretty(b, indent+strings.Repeat(" ", len(head)))
	}
}

func (v *reply) prettyPairs(b *strings.Builder, indent string) {
	if len(v.items) == 0 {
		b.WriteString("(empty hash)\n")
		return
	}
	width := len(strconv.Itoa(len(v.items) / 2))
	for i := 0; i+1 < len(v.items); i += 2 {
		if i > 0 {
			b.WriteString(indent)
		}
		head := fmt.Sprintf("%*d# ", width, i/2+1)
		var key strings.Builder
		v.items[i].formatPretty(&key, indent)
		b.WriteString(head + strings.TrimSuffix(key.String(), "\n") + " => ")
		v.items[i+1].formatPretty(b, indent+strings.Repeat(" ", len(head)))
	}
}

// shortEscapes are the bytes that redis-cli writes as a backslash and one character.
var shortEscapes = [256]string{'\\': `\\`, '"': `\"`, '\n': `\n`, '\r': `\r`, '\t': `\t`, '\a': `\a`, '\b': `\b`}

// quote writes a string as redis-cli does: other bytes outside of printable ASCII as \xHH.
func quote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, c := range []byte(s) {
		switch {
		case shortEscapes[c] != "":
			b.WriteString(shortEscapes[c])
		case c < ' ' || c > '~':
			fmt.Fprintf(&b, `\x%02x`, c)
		default:
			b.WriteByte(c)
		}
	}
	b.WriteByte('"')
	return b.String()
}
