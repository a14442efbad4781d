package reference

import (
	"embed"
	"io/fs"
	"reflect"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
)

// syntaxFiles has one file for each group of commands, with one line for each command that takes arguments: the
// command's name followed by its syntax. A word in capitals is a literal keyword, and any other word stands for a
// value. [x] is optional, [x ...] may occur any number of times, and (x|y) is a required choice.
//
//go:embed syntax/*.txt
var syntaxFiles embed.FS

// syntaxByCommand returns the lines of the syntax files by command name, without that name. A command with subcommands
// has one line for each.
func syntaxByCommand() map[string]string {
	args := make(map[string]string)
	paths, _ := fs.Glob(syntaxFiles, "syntax/*.txt") // The pattern is valid, and embedded files can always be read.
	for _, path := range paths {
		text, _ := syntaxFiles.ReadFile(path)
		for line := range strings.Lines(string(text)) {
			name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
			args[name] += rest + "\n"
		}
	}
	return args
}

// WithArgs sets the Args field of the specs and their subcommands from the syntax files, and returns specs.
func WithArgs(specs []family.Spec) []family.Spec {
	args := syntaxByCommand()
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

// argument describes one argument in the reply to COMMAND DOCS. Clients use these descriptions to show syntax hints.
type argument struct {
	name, kind  string // kind is Redis' argument type, such as "key" or "oneof".
	token       string // The keyword that is the whole argument, or that precedes its value.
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

// syntaxReader parses the part of a syntax line that follows the command's name. It panics on malformed input,
// because the file is compiled into the program.
type syntaxReader struct{ text string }

func parseArguments(text string) []argument {
	r := syntaxReader{text}
	return r.parseSequence()
}

// parseSequence parses arguments up to the end of the enclosing group or alternative.
func (r *syntaxReader) parseSequence() (list []argument) {
	for {
		r.text = strings.TrimLeft(r.text, " ")
		switch {
		case r.text == "" || strings.HasPrefix(r.text, "...") || strings.ContainsAny(r.text[:1], "|])"):
			return list
		case strings.ContainsAny(r.text[:1], "[("):
			a := r.parseGroup()
			n := a.detectRepetition(list)
			a.optional = a.optional && n == 0 // In "x [x ...]", x is required once.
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

// detectRepetition detects a syntax such as "key value [key value ...]", where a is the bracketed group and list holds the
// arguments before it. It returns how many arguments at the end of list the group repeats, or 0. The caller merges
// these arguments with the group.
func (a *argument) detectRepetition(list []argument) int {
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

// parseGroup parses a group in square brackets or parentheses.
func (r *syntaxReader) parseGroup() argument {
	optional, many := r.text[0] == '[', false
	var ways []argument
	for end := byte('|'); end == '|'; {
		r.text = r.text[1:]
		ways = append(ways, combine(r.parseSequence()))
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

// combine turns a sequence of arguments into one argument. If possible, a leading keyword becomes that argument's
// token, as in "COUNT count".
func combine(list []argument) argument {
	if len(list) == 1 {
		return list[0]
	}
	if first := list[0]; first.kind == kindToken {
		if rest := combine(list[1:]); rest.token == "" && !rest.optional {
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

// writeArguments writes a list of arguments in the format of COMMAND DOCS.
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
