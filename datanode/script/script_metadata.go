package script

import (
	"bytes"
	"container/list"
	"crypto/sha1" //nolint:gosec // Redis names scripts so
	"encoding/hex"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
)

// SHA is the SHA-1 of a script's text, by which clients call it.
type SHA [sha1.Size]byte

// Sum returns the SHA of a text.
func Sum(source []byte) SHA { return sha1.Sum(source) } //nolint:gosec // as above

// ParseSHA parses a script's SHA in hex.
func ParseSHA(text []byte) (sha SHA, ok bool) {
	if len(text) != 2*len(sha) {
		return sha, false
	}
	_, err := hex.Decode(sha[:], text)
	return sha, err == nil
}

// String returns the SHA in hex.
func (s SHA) String() string { return hex.EncodeToString(s[:]) }

// Flags are the flags in a script's shebang line.
type Flags uint8

// The flags that affect what a script may do. Redis' other flags are accepted and ignored.
const (
	NoWrites Flags = 1 << iota
	Declared       // The script has a shebang line. It may write unless NoWrites is set.
	AllowOOM       // The script may exceed its namespace's limits on keys and bytes by a margin.
)

// flagNames maps all flag names that a shebang line or a function may use to their values.
var flagNames = map[string]Flags{
	"no-writes": NoWrites, "allow-oom": AllowOOM, "allow-stale": 0, "no-cluster": 0, "allow-cross-slot-keys": 0,
}

// ParseFlag returns the flag of that name.
func ParseFlag(name string) (f Flags, ok bool) {
	f, ok = flagNames[name]
	return f, ok
}

// Script is the metadata of a script, a function or a library. Any number of interpreters can run it concurrently.
type Script struct {
	SHA SHA
	// Source is the text of a script that Compile has returned. Text returns that of a cached script as well.
	Source string
	Flags  Flags
	// Function is the name of a function in a library, or empty for a plain script.
	Function string
	// Undeclared records that the script has accessed undeclared keys, and Publishes that it has published a message.
	Undeclared, Publishes atomic.Bool
	alone                 atomic.Int32 // Only deprecated methods use it.
	// History is the record of the script's past calls, which says where the script may read the clock.
	History attempt.PastCalls

	library bool
	code    atomic.Pointer[Code] // nil while its cache doesn't have it
	element *list.Element        // in its cache's list of evictable scripts, and guarded by that cache's lock
	// loaded is the timestamp at which a client last sent the source to any node, and changed the version of the cache that has
	// recorded a load. The cache's lock guards both.
	loaded, changed int64
}

// Text returns the script's source. ok is false if its cache has evicted it.
func (s *Script) Text() (text string, ok bool) {
	if code := s.code.Load(); code != nil {
		return code.source, true
	}
	return "", false
}

// name is what errors call the script.
func (s *Script) name() string {
	if s.Function != "" {
		return s.Function
	}
	return s.SHA.String()
}

// headerMax is the maximum length in bytes of the shebang line ("#!lua ...") of a script or a library. Splitting the
// line into words takes many times its size in memory.
const headerMax = 16 << 10

var errHeaderLong = family.Error("ERR the #! line of a script may be at most 16384 bytes long")

// parseShebang parses an optional shebang line, such as "#!lua flags=no-writes", and returns the offset of the Lua code. The
// offset is that of the line's newline, so that line numbers in errors match the source.
func (s *Script) parseShebang(source []byte) (body int, err error) {
	if !bytes.HasPrefix(source, []byte("#!")) {
		return 0, nil
	}
	end := bytes.IndexByte(source, '\n')
	if end < 0 {
		return 0, family.Error("ERR Invalid script shebang")
	}
	if end > headerMax {
		return 0, errHeaderLong
	}
	words, err := SplitWords(string(source[:end]))
	if err != nil || len(words) == 0 {
		return 0, family.Error("ERR Invalid engine in script shebang")
	}
	if words[0] != "#!lua" {
		return 0, family.Error("ERR Unexpected engine in script shebang: " + words[0])
	}
	s.Flags = Declared
	for _, word := range words[1:] {
		names, is := strings.CutPrefix(word, "flags=")
		if !is {
			return 0, family.Error("ERR Unknown lua shebang option: " + word)
		}
		if names == "" {
			continue
		}
		for name := range strings.SplitSeq(names, ",") {
			f, known := ParseFlag(name)
			if !known {
				return 0, family.Error("ERR Unexpected flag in script shebang: " + name)
			}
			s.Flags |= f
		}
	}
	return end, nil
}

var errQuotes = errors.New("unbalanced quotes")

// SplitWords cuts a line into words, which may stand in quotes, as redis-cli does with what is typed.
func SplitWords(line string) (words []string, err error) {
	for {
		line = strings.TrimLeft(line, " \t\r\n\v\f")
		if line == "" {
			return words, nil
		}
		var word strings.Builder
		for line != "" && !strings.ContainsRune(" \t\r\n\v\f", rune(line[0])) {
			if line[0] != '"' && line[0] != '\'' {
				word.WriteByte(line[0])
				line = line[1:]
				continue
			}
			if line, err = quoted(&word, line); err != nil {
				return nil, err
			}
		}
		words = append(words, word.String())
	}
}

// quoted consumes the quoted word at the start of line. Only white space may follow the closing quote.
func quoted(word *strings.Builder, line string) (rest string, err error) {
	quote := line[0]
	for i := 1; i < len(line); i++ {
		switch c := line[i]; {
		case c == quote:
			if rest = line[i+1:]; rest != "" && !strings.ContainsRune(" \t\r\n\v\f", rune(rest[0])) {
				return "", errQuotes
			}
			return rest, nil
		case c == '\\' && i+1 < len(line):
			i++
			word.WriteByte(line[i])
		default:
			word.WriteByte(c)
		}
	}
	return "", errQuotes
}
