package reference

import (
	_ "embed"
	"reflect"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

// syntaxes has a line for each command that takes arguments: its name, and what follows that. A word in capitals is sent as it
// is, another one stands for a value. [x] may be left out, [x ...] be there any number of times, and of (x|y) one is there.
//
//go:embed syntax.txt
var syntaxes string

// WithArgs gives the specs what syntax.txt says of them.
func WithArgs(specs []family.Spec) []family.Spec {
	args := make(map[string]string)
	for line := range strings.Lines(syntaxes) {
		name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		args[name] += rest + "\n" // of a container, a line for each subcommand
	}
	for i := range specs {
		s := &specs[i]
		if len(s.Subs) == 0 {
			s.Args = strings.TrimSpace(args[s.Name])
			continue
		}
		for line := range strings.Lines(args[s.Name]) {
			name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
			for k := range s.Subs {
				if s.Subs[k].Name == name {
					s.Subs[k].Args = rest
				}
			}
		}
	}
	return specs
}

// argument is one of COMMAND DOCS, which clients make hints of.
type argument struct {
	name, kind  string // the kind is Redis' type
	token       string // the word that it is sent as, or stands behind
	optional    bool
	multiple    bool
	repeatToken bool // The token is repeated with every value.
	parts       []argument
}

const (
	kindToken = "pure-token"
	kindOneOf = "oneof"
	kindBlock = "block"
)

// syntaxReader reads a line of syntax.txt behind the name. It panics where that makes no sense: the line is a constant of the program.
type syntaxReader struct{ text string }

func parseArguments(text string) []argument {
	r := syntaxReader{text}
	return r.sequence()
}

// sequence reads arguments up to the end of what they are in.
func (r *syntaxReader) sequence() (list []argument) {
	for {
		r.text = strings.TrimLeft(r.text, " ")
		switch {
		case r.text == "" || strings.HasPrefix(r.text, "...") || strings.ContainsAny(r.text[:1], "|])"):
			return list
		case strings.ContainsAny(r.text[:1], "[("):
			a := r.group()
			n := a.repeated(list)
			a.optional = a.optional && n == 0 // it must be there once
			list = append(list[:len(list)-n], a)
		default:
			n := strings.IndexAny(r.text, " |])")
			if n < 0 {
				n = len(r.text)
			}
			list = append(list, parseWord(r.text[:n]))
			r.text = r.text[n:]
		}
	}
}

// repeated returns how many of the last in a list the argument repeats: combine they are one.
func (a *argument) repeated(list []argument) int {
	once := *a
	once.optional, once.multiple, once.repeatToken = false, false, false
	parts := []argument{once}
	if once.kind == kindBlock && once.token == "" {
		parts = once.parts
	}
	if !a.multiple || len(parts) > len(list) || !reflect.DeepEqual(list[len(list)-len(parts):], parts) {
		return 0
	}
	return len(parts)
}

// group reads what is in brackets.
func (r *syntaxReader) group() argument {
	optional, many := r.text[0] == '[', false
	var ways []argument
	for end := byte('|'); end == '|'; {
		r.text = r.text[1:]
		ways = append(ways, executeShared(r.sequence()))
		if rest, dots := strings.CutPrefix(r.text, "..."); dots {
			many, r.text = true, rest
		}
		end = r.text[0]
	}
	r.text = r.text[1:]
	a := ways[0]
	if len(ways) > 1 {
		a = argument{name: ways[0].name + "_" + ways[1].name, kind: kindOneOf, parts: ways}
	}
	a.repeatToken = many && a.token != "" && a.kind != kindToken
	a.optional, a.multiple = optional, many || a.multiple
	return a
}

// executeShared makes one argument of several. A word before a single one is its token.
func executeShared(list []argument) argument {
	if len(list) == 1 {
		return list[0]
	}
	if first := list[0]; first.kind == kindToken {
		if rest := executeShared(list[1:]); rest.token == "" && !rest.optional {
			rest.token = first.token
			return rest
		}
	}
	return argument{name: list[0].name + "_" + list[1].name, kind: kindBlock, parts: list}
}

func parseWord(text string) argument {
	if text == strings.ToUpper(text) {
		return argument{name: strings.ToLower(text), kind: kindToken, token: text}
	}
	kind := "string"
	switch text {
	case "key", "newkey", "source", "destination", "key1", "key2", "dst", "src", "destkey", "sourcekey":
		kind = "key"
	case "pattern":
		kind = "pattern"
	case "longitude", "latitude", "radius", "score", "width", "height":
		kind = "double"
	case "unix-time-seconds", "unix-time-milliseconds":
		kind = "unix-time"
	case "bits", "client-id", "count", "cursor", "db", "decrement", "destination-db", "entries_added", "entries_read", "frequency", "index", "index1",
		"index2", "len", "limit", "milliseconds", "ms", "num-matches", "numfields", "numkeys", "numlocal", "numreplicas", "offset", "port", "protover",
		"rank", "seconds", "ttl", "weight":
		kind = "integer"
	}
	return argument{name: text, kind: kind}
}

// writeArguments writes them as COMMAND DOCS does.
func writeArguments(out *family.Reply, list []argument) {
	out.Array(len(list))
	for i := range list {
		a := &list[i]
		var flags []string
		for _, f := range []struct {
			name string
			set  bool
		}{{"optional", a.optional}, {"multiple", a.multiple}, {"multiple_token", a.repeatToken}} {
			if f.set {
				flags = append(flags, f.name)
			}
		}
		out.Map(2 + countTrue(a.token != "", len(flags) > 0, len(a.parts) > 0))
		out.BulkString("name")
		out.BulkString(a.name)
		out.BulkString("type")
		out.BulkString(a.kind)
		if a.token != "" {
			out.BulkString("token")
			out.BulkString(a.token)
		}
		if len(flags) > 0 {
			out.BulkString("flags")
			WriteSet(out, flags)
		}
		if len(a.parts) > 0 {
			out.BulkString("arguments")
			writeArguments(out, a.parts)
		}
	}
}
